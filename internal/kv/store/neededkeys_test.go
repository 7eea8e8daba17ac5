package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/group"
)

// countingKeys is a key set that records the keys for which Has returned false.
type countingKeys struct {
	*command.KeySet
	left map[string]bool
}

func (k countingKeys) Has(key []byte) bool {
	has := k.KeySet.Has(key)
	if !has {
		k.left[string(key)] = true
	}
	return has
}

// TestNeededKeysAreEnough checks that a store that indexes only the keys that later entries access
// ends up identical to one with a full index.
func TestNeededKeysAreEnough(t *testing.T) {
	left := 0
	for seed := range modelSeeds {
		s := newScript(t, rand.New(rand.NewPCG(seed, 3)))
		for range 30 {
			s.apply()
		}
		pos, view := viewBytes(t, s.stores[0])
		from := len(s.log)
		for range rand.New(rand.NewPCG(seed, 4)).IntN(4) {
			s.apply()
		}
		keys := countingKeys{command.NewKeySet(), make(map[string]bool)}
		for _, e := range s.log[from:] {
			for _, c := range e.Commands {
				keys.AddCommand(c)
			}
		}
		want := dumpAfterReset(t, nil, pos, view, s.log[from:])
		if got := dumpAfterReset(t, keys, pos, view, s.log[from:]); got != want {
			t.Fatalf("seed %d: %s\nwant %s", seed, got, want)
		}
		left += len(keys.left)
		s.close()
	}
	if left < int(modelSeeds) {
		t.Errorf("only %d keys were left out of the index", left)
	}
}

// TestPartialIndexDoesNotResurrectKeys covers a key that enters the index only with its second
// revision, which has a lease. Pruning that revision and the tombstone would expose the first.
func TestPartialIndexDoesNotResurrectKeys(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("key", "old"),
		&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 60}},
		&pb.PutRequest{Key: []byte("key"), Value: []byte("new"), Lease: 1})
	pos, view := viewBytes(t, s)
	later := []group.Entry{{Index: pos.Index + 1, Term: pos.Term, Commands: commands(t,
		&pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}},
		put("other", "x"), compact(s.Revision()+2))}}
	keys := command.NewKeySet()
	for _, c := range later[0].Commands {
		keys.AddCommand(c)
	}
	want := dumpAfterReset(t, nil, pos, view, later)
	if got := dumpAfterReset(t, keys, pos, view, later); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}

// dumpAfterReset installs a snapshot, applies the entries, calls ResetAsNewCluster and returns a
// dump of the result.
func dumpAfterReset(
	t *testing.T, wanted mvcc.KeySet, pos group.Position, view []byte, entries []group.Entry,
) string {
	t.Helper()
	opts := testOptions(vfs.NewMem())
	opts.NeededKeys = wanted
	s := mustCreate(t, opts)
	if err := s.Stage(pos, bytes.NewReader(view)); err != nil {
		t.Fatal(err)
	}
	if err := s.Install(pos); err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		e.Local = false
		pos.Index = e.Index
		if err := s.Apply([]group.Entry{e}, pos); err != nil {
			t.Fatal(err)
		}
	}
	pruneAndCount(t, s)
	keys := s.Keys()
	before, err := s.HashAt(context.Background(), 0, mvcc.HashRetained)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.ResetAsNewCluster(testPosition, testMembers, 1000, ""); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	opts.NeededKeys = nil
	s = mustOpen(t, opts)
	defer mustClose(t, s)
	hash, err := s.HashAt(context.Background(), 0, mvcc.HashRetained)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%d keys, %x, %x, %d records\n%s", keys, before.Hash, hash.Hash,
		pruneAndCount(t, s), dump(t, s))
}

// TestPartialIndexHasNoHistory updates a key many times, before and after the snapshot.
func TestPartialIndexHasNoHistory(t *testing.T) {
	const updates = 5000
	update := func(s *Store) {
		for range updates {
			mustApply(t, s, put("key", "value"))
		}
	}
	full := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, full)
	update(full)
	pos, view := viewBytes(t, full)
	opts := testOptions(vfs.NewMem())
	opts.NeededKeys = command.NewKeySet()
	opts.NeededKeys.Add([]byte("key"))
	partial := mustCreate(t, opts)
	defer mustClose(t, partial)
	err := errors.Join(partial.Stage(pos, bytes.NewReader(view)), partial.Install(pos))
	if err != nil {
		t.Fatal(err)
	}
	update(partial)
	got, limit := partial.MemoryUse().Index, full.MemoryUse().Index/2
	if got > limit || partial.Keys() != 1 {
		t.Errorf("the index of %d keys takes %d bytes, want at most %d", partial.Keys(), got, limit)
	}
}
