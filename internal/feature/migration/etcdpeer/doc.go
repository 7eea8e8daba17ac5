// Package etcdpeer implements the peer HTTP protocol of etcd 3.5 to 3.7, so that a Kvorum member
// can take part in an etcd cluster during a rolling migration. transport.go has the paths and
// headers, and codec.go the frames. docs/internals/formats/etcd-peer-protocol.md lists the limits
// and the differences from an etcd member.
//
// Transport exchanges Raft messages and snapshots. Client makes the other requests: versions,
// members, lease renewals and learner promotions.
//
// The package does not listen. Transport is an http.Handler for the peer port, so incoming
// connections pass the same TLS checks as those of the native transport. Outgoing connections use
// the native transport's TLS configuration.
//
// # Goroutines
//
//	runReader  two per member, one for each stream type; reconnects until the member is removed
//	runPoster  one per peer; sends queued messages with POST while the peer has no stream open
//
// The goroutine of an incoming stream request sends the queued messages. Transport.Close waits for
// all of them.
package etcdpeer
