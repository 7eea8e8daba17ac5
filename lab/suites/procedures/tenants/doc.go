// Package tenants tests logical clusters on real processes, as their operator uses them: access
// through the root, the meaning of each server flag, and the maintenance of a fleet.
package tenants
