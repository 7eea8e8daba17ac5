// Package availability moves leadership and clients away from a member that has no leader or does
// not apply committed entries. It publishes a stall in the gRPC health service, so that leadership
// does not move to another stalled member.
//
// The member runs Monitor.Run in one goroutine.
package availability
