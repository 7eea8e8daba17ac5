// Package raftadmin follows the walkthrough in raft-grpc-example's README with Kvorum members. One
// member bootstraps the cluster, two more join as voters, and leadership is transferred under a
// load in which no request may fail. The walkthrough runs once with the kvorum raftadmin command
// and once with a gRPC client that relies only on server reflection.
//
// The example's application keeps the three longest words behind its own service. Here each word is
// a key in the store, so a word sent twice counts once, unlike in the example. The load only serves
// to check that requests do not fail.
package raftadmin
