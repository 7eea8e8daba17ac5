package restore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// LeanState is a State that indexes only the keys that the log entries after the base snapshot
// access; see store.Options.NeededKeys. A full index of a 10 GB database with ten million keys
// would take 2 GB of memory. Its store supports only Keys, HashAt, and ResetAsNewCluster with a
// revision bump.
type LeanState struct {
	*State
	keys *command.KeySet
	last group.Index // last entry whose keys have been collected
}

var _ archive.Foreseer = (*LeanState)(nil)

// NewLeanState returns a LeanState. opts.Dir must be empty.
func NewLeanState(opts store.Options) *LeanState {
	keys := command.NewKeySet()
	opts.NeededKeys = keys
	return &LeanState{State: NewState(opts), keys: keys}
}

// Foresee implements archive.Foreseer.
func (s *LeanState) Foresee(entries []*raftpb.Entry) error {
	for _, e := range entries {
		s.last = max(s.last, group.Index(e.GetIndex()))
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		b, _ := group.DecodeBatch(e.GetData()) // Apply rejects an undecodable entry later
		for _, c := range b.Commands {
			s.keys.AddCommand(c)
		}
	}
	return nil
}

// errUnscannedEntry is returned for an entry whose keys were not collected, and so may be missing
// from the index.
var errUnscannedEntry = errors.New("the archive changed during the restore: run the restore again")

func (s *LeanState) check(entries []*raftpb.Entry) error {
	if n := len(entries); n > 0 && entries[n-1].GetIndex() > uint64(s.last) {
		return fmt.Errorf("entry %d: %w", entries[n-1].GetIndex(), errUnscannedEntry)
	}
	return nil
}

// Apply implements archive.State.
func (s *LeanState) Apply(entries []*raftpb.Entry) error {
	if err := s.check(entries); err != nil {
		return err
	}
	return s.State.Apply(entries)
}

// ApplyTo implements archive.State.
func (s *LeanState) ApplyTo(label uint64, entries []*raftpb.Entry) (bool, error) {
	if err := s.check(entries); err != nil {
		return false, err
	}
	return s.State.ApplyTo(label, entries)
}

// ErrMemory ends a restore that would disturb the clients of its process.
var ErrMemory = errors.New("the restore was stopped, because the memory budget is nearly " +
	"exhausted: raise --memory-budget, or run \"kvorum restore\" on another machine")

// memoryInterval is the time between two checks of WatchMemory.
const memoryInterval = 100 * time.Millisecond

// WatchMemory cancels a restore inside a running member as soon as that member has to delay writes
// for lack of memory. The caller must call stop.
func WatchMemory(isShort func() bool, cancel context.CancelCauseFunc) (stop func()) {
	ctx, end := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for !isShort() {
			if !retry.For(ctx, memoryInterval) {
				return
			}
		}
		cancel(ErrMemory)
	})
	return func() {
		end()
		watcher.Wait()
	}
}
