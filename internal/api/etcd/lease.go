package etcd

import (
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// leaseServer implements the etcdserverpb.Lease service.
type leaseServer struct {
	pb.UnsafeLeaseServer
	LeaseService
	member *Member
	// pipelined counts the keep-alives in flight on all streams, and slow those that have a
	// goroutine.
	pipelined, slow atomic.Int64
}
