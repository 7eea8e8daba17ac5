package server

import (
	"cmp"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
)

// fragmentOverheadBytes plus the maximum request size is the size above which a watch response is
// fragmented, if the watcher allows that. This matches etcd.
const fragmentOverheadBytes = 512 << 10

// NewWatch opens a watch stream for the caller in ctx. A watcher is canceled as soon as the caller
// loses permission to read its keys. The stream must be closed.
func (s *Server) NewWatch(ctx context.Context) *watch.Stream {
	access := s.authorizer.NewStreamAccess(ctx)
	permit := func(spec watch.Spec) error {
		if s.store.AlarmActive(pb.AlarmType_CORRUPT, s.id) {
			return store.ErrCorrupt // never serve corrupt data (invariant R30)
		}
		if err := s.store.Failure(); err != nil {
			return err
		}
		key := spec.Key
		if len(key) == 0 {
			key = []byte{0} // an empty key watches "\x00"
		}
		return s.audit.AllowRead(ctx, "Watch", key, spec.End, func() error {
			return access.Allow(mayRead(key, spec.End))
		})
	}
	stream := s.hub.NewRecheckedStream(permit, func(key, end []byte) error {
		return cmp.Or(s.store.Failure(), access.Recheck(mayRead(key, end)))
	})
	stream.Slots = s.admission.Watchers(auth.CallerFrom(ctx).Client)
	return stream
}

// Header returns a response header for the given revision.
func (s *Server) Header(revision int64) *pb.ResponseHeader {
	return s.header(&pb.ResponseHeader{Revision: revision})
}

// WatchProgressInterval returns the interval of progress notifications for watchers that request
// them.
func (s *Server) WatchProgressInterval() time.Duration { return s.cfg.WatchProgressInterval }

// leaderlessElections is the number of election timeouts without a leader after which streams that
// require a leader are closed.
const leaderlessElections = 3

// AwaitLeaderless returns nil once this member has had no leader for leaderlessElections election
// timeouts. If ctx is done first, it returns the cause.
func (s *Server) AwaitLeaderless(ctx context.Context) error {
	timer := time.NewTimer(leaderlessElections * s.cfg.electionTimeout())
	defer timer.Stop()
	for hasLeader := true; ; {
		leader, changed := s.member.LeaderChanged()
		// Measure from the loss of the leader; failed elections do not reset the timer.
		if leader == 0 && hasLeader {
			timer.Reset(leaderlessElections * s.cfg.electionTimeout())
		}
		hasLeader = leader != 0
		expired := timer.C
		if hasLeader {
			expired = nil
		}
		select {
		case <-changed:
		case <-expired:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
