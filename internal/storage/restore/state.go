package restore

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// State is a store that is being rebuilt from an archive, in its own directory.
type State struct {
	opts    store.Options
	store   *store.Store // nil before Begin
	bounded *boundedStore
	replay  *core.Applier
}

var _ archive.State = (*State)(nil)

// NewState returns a State. opts.Dir must be empty.
func NewState(opts store.Options) *State { return &State{opts: opts} }

// Begin implements archive.State. It installs the base snapshot in the same way as a snapshot from
// another member.
func (s *State) Begin(at group.Index, term group.Term, from io.Reader) error {
	if err := store.Create(s.opts, group.Position{}, nil); err != nil {
		return err
	}
	var err error
	if s.store, err = store.Open(s.opts); err != nil {
		return err
	}
	pos := group.Position{Index: at, Term: term}
	head := &magicReader{from: from}
	if err := s.store.Stage(pos, head); err != nil {
		if slices.Contains(customMagics, string(head.first)) {
			return errCustomStateMachine
		}
		return err
	}
	if err := s.store.Install(pos); err != nil {
		return err
	}
	s.bounded = &boundedStore{Store: s.store}
	s.replay = core.NewReplay(s.bounded)
	return nil
}

// errCustomStateMachine is returned for an archive written by an application that uses the Raft
// library.
var errCustomStateMachine = errors.New("this archive does not contain a Kvorum key-value store: " +
	"it belongs to an application with a custom state machine, which can restore it with " +
	"--restore-archive or host.Recall (see docs/guides/raft-library-operations.md)")

// customMagics are the magic numbers that start the snapshots of custom state machines, in memory
// (package replica) and on disk (package host).
var customMagics = []string{"kvormem1", "kvordsk1"}

// magicReader is a reader that records the first 8 bytes.
type magicReader struct {
	from  io.Reader
	first []byte
}

func (r *magicReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if missing := 8 - len(r.first); missing > 0 {
		r.first = append(r.first, b[:min(n, missing)]...)
	}
	return n, err
}

// Apply implements archive.State.
func (s *State) Apply(entries []*raftpb.Entry) error { return s.replay.Replay(entries) }

// ApplyTo implements archive.State. The label is the revision.
func (s *State) ApplyTo(label uint64, entries []*raftpb.Entry) (bool, error) {
	s.bounded.until = int64(label)
	err := s.replay.Replay(entries)
	return s.bounded.reached(), err
}

// Store returns the store for reading. It is nil before Begin.
func (s *State) Store() *store.Store { return s.store }

// Close closes the store. Data that has not been flushed may be lost.
func (s *State) Close() error {
	if s.store == nil {
		return nil
	}
	return s.store.Close()
}

// boundedStore is a store that stops applying commands at a target revision. One entry can hold
// many commands, so it applies them one at a time if a target is set.
type boundedStore struct {
	*store.Store
	until int64 // the target revision; 0 for none
}

func (s *boundedStore) reached() bool { return s.until != 0 && s.Revision() >= s.until }

// ApplyQuick always returns false, so that all entries go through Apply.
func (s *boundedStore) ApplyQuick([]group.Entry, group.Position) (bool, error) { return false, nil }

// Apply implements group.StateMachine.
func (s *boundedStore) Apply(entries []group.Entry, pos group.Position) error {
	var sizeBytes int64
	for _, e := range entries {
		for _, command := range e.Commands {
			sizeBytes += int64(len(command))
		}
	}
	if err := s.CheckGrowth(sizeBytes); err != nil {
		return err
	}
	if s.until == 0 {
		return s.Store.Apply(entries, pos)
	}
	for _, e := range entries {
		commands := e.Commands
		for i := range max(1, len(commands)) {
			if s.reached() {
				return nil
			}
			if len(commands) > 0 {
				e.Commands = commands[i : i+1]
			}
			if err := s.Store.Apply([]group.Entry{e}, pos); err != nil {
				return err
			}
		}
	}
	return nil
}

// errNoRevision is returned if the store skipped over the requested revision.
var errNoRevision = errors.New("the requested revision never existed in this cluster")

// checkPoint returns an error unless the store is at the requested revision.
func (s *State) checkPoint(p archive.Point) error {
	if got := s.store.Revision(); p.Label != 0 && got != int64(p.Label) {
		return fmt.Errorf("%w: requested %d, but the next revision is %d", errNoRevision, p.Label,
			got)
	}
	return nil
}
