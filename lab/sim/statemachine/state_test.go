package statemachine

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/group"
)

// drawWrite returns a random write to one of 20 keys. A conditional write expects revision or an
// absent key.
func drawWrite(rng *rand.Rand, value int, revision int64) history.Operation {
	return history.Operation{
		Kind:  []history.Kind{history.Put, history.Delete, history.CompareAndPut}[rng.IntN(3)],
		Key:   fmt.Sprint("k", rng.IntN(20)),
		Value: fmt.Sprint(value), ExpectRevision: int64(rng.IntN(2)) * revision,
	}
}

func mustOpen(t *testing.T, d Driver, fs vfs.FS, create bool) Machine {
	t.Helper()
	m, err := d.Open(fs, []group.MemberID{1}, create, nil)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// mustApply applies a command to m as the next entry, and returns its result.
func mustApply(t *testing.T, m Machine, command []byte) any {
	t.Helper()
	pos := m.Position()
	pos.Index++
	entries := []group.Entry{
		{Index: pos.Index, Term: pos.Term, Commands: [][]byte{command}, Local: true},
	}
	if err := m.Apply(entries, pos); err != nil {
		t.Fatal(err)
	}
	return entries[0].Results[0]
}

func mustRead(t *testing.T, m Machine, key, end string) []history.KV {
	t.Helper()
	kvs, err := m.Read(key, end)
	if err != nil {
		t.Fatal(err)
	}
	return kvs
}

// TestMachinesAgree checks that the in-memory state machine and the real store return the same
// results for the same operations, and keep their state when they are reopened.
func TestMachinesAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	drivers := []Driver{Memory{}, Store{}}
	disks := []vfs.FS{vfs.NewMem(), vfs.NewMem()}
	machines := make([]Machine, len(drivers))
	for i, d := range drivers {
		machines[i] = mustOpen(t, d, disks[i], true)
	}
	for n := range 300 {
		o := drawWrite(rng, n, machines[0].Revision())
		outcomes := make([]history.Operation, len(drivers))
		for i, d := range drivers {
			outcomes[i] = o
			result := mustApply(t, machines[i], d.Encode(&o))
			if err := d.Decode(&outcomes[i], result); err != nil {
				t.Fatal(err)
			}
		}
		if !reflect.DeepEqual(outcomes[0], outcomes[1]) {
			t.Fatalf("write %d: %+v in memory, %+v in the store", n, outcomes[0], outcomes[1])
		}
	}
	all := mustRead(t, machines[0], "k", "l")
	if len(all) == 0 {
		t.Fatal("there is nothing to compare")
	}
	for i, m := range machines {
		before := m.Fingerprint()
		if err := m.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		m = mustOpen(t, drivers[i], disks[i], false)
		if got := mustRead(t, m, "k", "l"); !reflect.DeepEqual(got, all) {
			t.Errorf("%T has %v, want %v", m, got, all)
		}
		if one := mustRead(t, m, all[0].Key, ""); !reflect.DeepEqual(one, all[:1]) {
			t.Errorf("%T has %v, want %v", m, one, all[:1])
		}
		if after := m.Fingerprint(); after != before {
			t.Errorf("%T has fingerprint %x, and had %x", m, after, before)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestSigned checks that Signed adds the caller's identity without changing the request.
func TestSigned(t *testing.T) {
	command := Store{}.Encode(&history.Operation{Kind: history.Put, Key: "k", Value: "v"})
	if got := Signed(command, auth.Identity{}); string(got) != string(command) {
		t.Errorf("an anonymous caller changed %q to %q", command, got)
	}
	req := Decode(Signed(command, auth.Identity{User: "ada", Revision: 7}))
	if h := req.Header; h.GetUsername() != "ada" || h.GetAuthRevision() != 7 ||
		string(req.Put.GetKey()) != "k" || string(req.Put.GetValue()) != "v" {
		t.Errorf("signed by ada at revision 7: %v", req)
	}
}

// TestBackground checks which disk operations count as the engine's background work.
func TestBackground(t *testing.T) {
	for path, want := range map[string]bool{
		Dir + "/000004.sst": true, Dir + "/MANIFEST-000001": true, Dir + "/CURRENT": false,
		"log/000004.log": false,
	} {
		if got := RemovedInBackground(path); got != want {
			t.Errorf("%s is removed in the background: %v", path, got)
		}
	}
	for op, want := range map[simdisk.Op]bool{
		{Kind: simdisk.OpRemove, Path: Dir + "/000004.sst"}: true,
		{Kind: simdisk.OpWrite, Path: Dir + "/000004.sst"}:  false,
		{Kind: simdisk.OpRemove, Path: "log/000004.log"}:    false,
	} {
		if got := InBackground(op); got != want {
			t.Errorf("%+v is in the background: %v", op, got)
		}
	}
}

// TestMemorySnapshot checks a snapshot round trip, which also compares the incremental hash with a
// recomputed one.
func TestMemorySnapshot(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	s := newMemory()
	for i := range 500 {
		o := drawWrite(rng, i, s.rev)
		if err, bad := s.Apply(encodeOperation(&o)).(error); bad {
			t.Fatal(err)
		}
	}
	var b strings.Builder
	if err := s.Snapshot(&b); err != nil {
		t.Fatal(err)
	}
	again := newMemory()
	if err := again.Restore(strings.NewReader(b.String())); err != nil {
		t.Fatal(err)
	}
	if again.Fingerprint() != s.Fingerprint() || again.rev != s.rev ||
		len(again.keys) != len(s.keys) {
		t.Fatalf("restored %d keys at revision %d, hash %x; wrote %d at %d, hash %x",
			len(again.keys), again.rev, again.Fingerprint(), len(s.keys), s.rev, s.Fingerprint())
	}
	if _, bad := s.Apply([]byte{200}).(error); !bad {
		t.Fatal("an invalid command was applied")
	}
}
