// Package upgrade raises the feature level and the application version of a group once all members
// support them, and rejects peers that are older than the group.
//
// It owns the announcements that peers make in the handshake. The versions themselves are
// replicated in package hoststate. The member runs Coordinator.Run in one goroutine.
package upgrade
