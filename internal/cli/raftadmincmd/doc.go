// Package raftadmincmd has "kvorum raftadmin", a client for the RaftAdmin service of
// raft-grpc-example. It invokes any method by name, with the request's fields as arguments, on a
// given member or on the leader among several. If a method starts an asynchronous operation, the
// client awaits it on the same member.
//
// A call probes all members of its target concurrently, and waits for those goroutines.
package raftadmincmd
