package session

import (
	"context"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A create request without a response can be applied at any later time, even after its retry has
// succeeded and the lock has been released. Its key would block the queue for as long as the
// session lives. From then on, the session therefore deletes that key whenever no caller has or
// awaits it.

// maxLateKeys limits the watches for late keys. A program may use a new name for each job.
const maxLateKeys = 64

// expectLateKey starts to watch a key for which a create request was lost.
func (s *Session) expectLateKey(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.late == nil {
		s.late = make(map[string]bool)
	}
	watched := s.late[key]
	s.late[key] = true
	if !watched && s.ctx.Err() == nil { // otherwise Close may be waiting for s.running already
		s.running.Go(func() { s.runLateKey(key) })
	}
}

func (s *Session) expectsLateKey(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.late[key]
}

func (s *Session) lateKeys() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.late))
}

// runLateKey checks a key after each write, until the session ends. If a request is rejected
// permanently, the key ends with the session's lease.
func (s *Session) runLateKey(key string) {
	for {
		revision, err := s.deleteLateKey(s.ctx, key)
		if err != nil {
			return
		}
		err = s.waitForEvent(s.ctx, &pb.WatchCreateRequest{
			Key: []byte(key), StartRevision: revision + 1,
			Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE},
		})
		if err != nil {
			return
		}
	}
}

// deleteLateKey deletes the key unless a caller has it, or a call is in progress. That call either
// returns the key, or checks again when it fails. The result is the revision of the check.
func (s *Session) deleteLateKey(ctx context.Context, key string) (revision int64, err error) {
	for {
		var resp *pb.RangeResponse
		err := s.retry(ctx, func(ctx context.Context) (err error) {
			resp, err = s.client.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("failed to check the result of a lost lock request: %w", err)
		}
		if len(resp.Kvs) == 0 || !s.abandonIfUnused(resp.Kvs[0]) {
			return resp.GetHeader().GetRevision(), nil
		}
		// This may complete an earlier deletion instead, so read the key again.
		if err := s.finishLeaving(ctx, key); err != nil {
			return 0, err
		}
	}
}

// abandonIfUnused adds a key to leaving, so that the next call does not adopt it.
func (s *Session) abandonIfUnused(kv *mvccpb.KeyValue) bool {
	key, token := string(kv.Key), kv.CreateRevision
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[key].active > 0 || s.queued[key] == token {
		return false
	}
	// Once the program knows the lease, the key may be another library's, even with the same value.
	// Deleting that would leave two leaders, whereas a late key only delays the next one.
	if s.exposed.Load() {
		return false
	}
	s.leaving.LoadOrStore(key, &Turn{session: s, Key: []byte(key), Token: token})
	return true
}
