// Package sizing divides a member's memory budget among its caches, queues and buffers, for the
// store and for package host. The limits are local settings, so they never decide what a replicated
// command changes.
package sizing
