// Package upgrade completes a rolling upgrade. A Coordinator raises the cluster version and the
// feature level once every member supports the new one. It has one leader-only task.
package upgrade
