package etcdapply

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// reason returns the error for a request that the server does not accept.
func (s *server) reason(req *pb.InternalRaftRequest) error {
	usesKeys := req.Put != nil || req.DeleteRange != nil || req.Txn != nil ||
		req.LeaseRevoke != nil
	needsSpace := req.Put != nil || req.LeaseGrant != nil || req.Txn != nil && s.needsSpace(req.Txn)
	table := s.state.Auth()
	identity := auth.Identity{
		User: req.Header.GetUsername(), Revision: req.Header.GetAuthRevision(),
	}
	switch {
	case s.corrupt && (usesKeys || req.Compaction != nil || req.LeaseGrant != nil):
		return store.ErrCorrupt
	case s.noSpace && needsSpace:
		return store.ErrNoSpace
	case usesKeys && identity.Revision == 0:
		return auth.ErrUserEmpty
	case usesKeys && identity.Revision < table.Revision():
		return auth.ErrOldRevision
	case usesKeys:
		return auth.ErrPermissionDenied
	}
	if err := table.RequireAdmin(identity); err != nil {
		return err
	}
	if req.AuthRoleGrantPermission != nil {
		return auth.ErrInvalidManagement
	}
	return command.ErrInvalidRequest // a read, which is never proposed
}

// withHarmlessReads returns a transaction with the top-level reads that etcd before 3.7 skips on
// the other members. A read that would fail must not keep this member from applying what they
// apply, so it is replaced by one that succeeds, and recorded in d.
func (s *server) withHarmlessReads(
	req *pb.InternalRaftRequest, checkRevision func(int64) error, d *Decision,
) *pb.InternalRaftRequest {
	req = proto.CloneOf(req)
	c := s.callerOf(req)
	for branch, ops := range [][]*pb.RequestOp{req.Txn.Success, req.Txn.Failure} {
		for _, op := range ops {
			var err error
			switch read := op.GetRequestRange(); {
			case read == nil:
			case !c.mayRead(read.Key, read.RangeEnd):
				err = auth.ErrPermissionDenied
			case read.Revision < -1, read.Revision == -1 && s.state.Compacted():
				err = store.ErrCompacted
			case read.Revision > 0:
				err = checkRevision(read.Revision)
			}
			if err != nil {
				d.FailedRead[branch] = err
				op.Request = &pb.RequestOp_RequestRange{
					RequestRange: &pb.RangeRequest{Key: []byte{0}, CountOnly: true},
				}
			}
		}
	}
	return req
}
