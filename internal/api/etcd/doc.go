// Package etcd implements the etcd v3 gRPC API on top of a member.Server, with etcd's error codes
// and messages.
//
// The services register with a grpc.ServiceRegistrar and do not depend on the transport, which
// NewServer builds with package grpcserver. Each service has its own file, and errors.go has the
// table that maps all errors. The package starts no goroutine that outlives its request.
package etcd
