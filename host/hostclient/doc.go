// Package hostclient is the client for a group that is run by package host.
//
//	c, err := hostclient.Dial("multi:///a:50051,b:50051,c:50051")
//	words := pb.NewExampleClient(c)     // the application's own services
//	result, err := c.Propose(ctx, cmd)  // or raw commands
//
// A Client finds the leader and follows leader changes. One member's address is enough to start
// with, unless the members have a separate port for clients: list all of those. While there is no
// leader, calls wait until their deadline.
//
// If the leader is unreachable for a second, calls go to the other members, which forward commands
// and confirm reads with the leader. A member that has lost its leader, or whose state machine is
// stalled, interrupts unary calls, and the client retries them on another member.
//
// # Exactly-once calls
//
// Each unary call has a sequence number in the client's session. If the response is lost, the call
// is retried with the same number, and its commands are applied exactly once; see
// host.Member.Propose. A call that never gets a response returns ErrUnknown if it may have been
// applied.
//
// # One group
//
// The first call selects the client's group, and fails with ErrSeveralGroups if the addresses
// belong to several. Members of other groups then reject the client's calls (ErrOtherGroup). The
// client follows a group that host.Recall restored from its own, once its own no longer responds.
//
// Streams are neither numbered nor retried. To use plain grpc-go instead, see package multi.
//
// The package starts no long-running goroutines of its own.
package hostclient
