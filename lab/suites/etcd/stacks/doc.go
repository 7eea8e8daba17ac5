// Package stacks tests Kvorum's gRPC server against other implementations of gRPC and HTTP/2:
// etcd's Go client, Python's grpcio, Node's grpc-js, nginx, HAProxy and Traefik.
//
// All stacks call one cluster at the same time, while it goes through a first start, a rolling
// restart, the replacement of a member and a failover. They then send large metadata, and pause
// during a snapshot download. The same happens on etcd, both with and without authentication. A
// stack may fail on Kvorum only in a phase in which it also fails on etcd.
//
// The test takes a few minutes and needs Linux, so it runs only with -stacks:
//
//	make suite NAME=test-stacks                      # PYTHON must have grpcio
//	make suite NAME=test-stacks STACKS='go|python'   # only the stacks that match
//
// node, nginx, haproxy and traefik must be in PATH.
//
// # Clients
//
// A client is a process with two arguments: the comma-separated endpoints, and root's password or
// "". It watches the key "k" from the first revision, and resumes whenever the stream ends. It
// executes one command for each line of its input, and prints "ok" or the error:
//
//	put BYTES      writes "k", with that much additional metadata
//	get            reads "k"
//	watch VERSION  waits until the watch has delivered every version of "k" up to VERSION
//	snapshot       prints "ok" at the first message and stops itself with SIGSTOP; after SIGCONT,
//	               it reads the rest and prints a second result
//
// The Python and Node clients repeat a call only if its token was rejected. The Python client is
// also the one behind each proxy.
package stacks
