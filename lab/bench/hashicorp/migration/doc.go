// Command migration is a key-value store that has moved from hashicorp/raft to package host. It is
// the example of docs/guides/from-hashicorp-raft.md. Its test has the old program, exports the data
// of a running hashicorp/raft cluster, and starts a group with it.
//
//	migration --import final.snapshot --raft_id a --address a:50051 \
//		--bootstrap-expect 3 --join a:50051,b:50051,c:50051
package main
