package archive

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/group"
)

// limitedStore is a store with limited capacity.
type limitedStore struct {
	*memory
	capacity int
	parts    int // attempted writes of base snapshot parts
}

var errFull = error(syscall.ENOSPC)

func (s *limitedStore) check(name string, data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.Contains(name, "/"+partPrefix) {
		s.parts++
	}
	used := len(data)
	for other, data := range s.objects {
		if other != name {
			used += len(data)
		}
	}
	if used > s.capacity {
		return errFull
	}
	return nil
}

func (s *limitedStore) Create(ctx context.Context, name string, data []byte) error {
	if err := s.check(name, data); err != nil {
		return err
	}
	return s.memory.Create(ctx, name, data)
}

func (s *limitedStore) Put(ctx context.Context, name string, data []byte) error {
	if err := s.check(name, data); err != nil {
		return err
	}
	return s.memory.Put(ctx, name, data)
}

// partsOf returns the names of the base snapshot parts in a run.
func partsOf(store *memory, run uint32) (out []string) {
	store.mu.Lock()
	defer store.mu.Unlock()
	for name := range store.objects {
		if strings.HasPrefix(name, runName(run)) && strings.Contains(name, "/"+partPrefix) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// proposeRandom proposes enough incompressible data to fill the given number of log objects.
func proposeRandom(m *member, logs int) {
	data := make([]byte, logBytes/4)
	rng := rand.NewChaCha8([32]byte{byte(len(m.entries))})
	for range 4 * logs {
		_, _ = rng.Read(data)
		for i := range data { // the state is encoded as JSON
			data[i] = 'A' + data[i]%58
		}
		m.propose(string(data))
	}
}

// TestBaseSnapshotOnFullDisk checks that a base snapshot that does not fit is removed to leave
// space for the log, is retried with backoff, and is reported in the status.
func TestBaseSnapshotOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &member{first: 1}
		proposeRandom(m, 2)
		store := &limitedStore{memory: newMemory(), capacity: partBytes + partBytes/2}
		r, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		defer end()
		time.Sleep(time.Minute)
		proposeRandom(m, 1)
		time.Sleep(time.Minute)
		got := r.Status()
		if got.Archived.Index != group.Index(len(m.entries)) ||
			!strings.Contains(got.Problem, "base snapshot: write run-00000001/base-") {
			t.Errorf("%+v", got)
		}
		if left := partsOf(store.memory, 1); len(left) > 0 {
			t.Errorf("left %q", left)
		}
		time.Sleep(20 * time.Minute)
		store.mu.Lock()
		parts := store.parts
		store.capacity *= 10
		store.mu.Unlock()
		if parts > 2*8 {
			t.Errorf("tried to write %d parts in 20 minutes", parts)
		}
		time.Sleep(maxBaseRetryDelay + time.Minute)
		if got := r.Status(); got.Problem != "" || got.Base.Index == 0 {
			t.Errorf("after space was freed: %+v", got)
		}
		mustVerify(t, store)
	})
}

// TestIncompleteSnapshotsAreRemoved checks that a killed member's partial base snapshot is removed
// by the next writer, even on a full disk, and by Prune.
func TestIncompleteSnapshotsAreRemoved(t *testing.T) {
	testrun.RequireE2E(t)
	store, m := newMemory(), &member{first: 1}
	proposeRandom(m, 3)
	synctest.Test(t, func(t *testing.T) {
		const changes = 5 // claim, conditional write probe, end, and two parts
		crashes := newCrashing(store, changes, false)
		_, end := recorded(t, Config{Store: crashes, Source: m, Group: "g"})
		time.Sleep(time.Minute)
		end()
	})
	store.setUnavailable(false)
	if left := partsOf(store, 1); len(left) != 2 {
		t.Fatalf("%q is left, want two parts", left)
	}
	size := func(s *memory) (sum int) {
		for _, data := range s.objects {
			sum += len(data)
		}
		return sum
	}
	for name, room := range map[string]int{"full": size(store), "with space": 1 << 40} {
		synctest.Test(t, func(t *testing.T) {
			store := &limitedStore{memory: store.clone(), capacity: room}
			_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
			time.Sleep(5 * time.Minute)
			end()
			if left := partsOf(store.memory, 1); len(left) > 0 {
				t.Errorf("%s: %q is left", name, left)
			}
			mustVerify(t, store)
		})
	}

	// Prune must keep the parts until a newer run exists, because the upload may still be running.
	note := name{kind: kindClaim, run: 2}
	for _, want := range []int{2, 0} {
		done, err := Prune(t.Context(), store, DefaultRetention, time.Now(), false)
		if left := partsOf(store, 1); err != nil || len(left) != want || done.Objects != 2-want {
			t.Errorf("pruned %+v, %v, and %q is left", done, err, left)
		}
		again := encodeJSON(note, claim{First: 9})
		if err := store.Put(t.Context(), note.String(), again); err != nil {
			t.Fatal(err)
		}
	}
}

// noLogSpace is a store that has no space for log objects while a base snapshot is incomplete.
type noLogSpace struct{ *memory }

func (s noLogSpace) Put(ctx context.Context, name string, data []byte) error {
	if n, _ := parseName(name); n.kind == kindLog {
		c, err := Load(ctx, s.memory)
		if err != nil {
			return err
		}
		for _, r := range c.sortedRuns() {
			if slices.Contains(r.complete, false) {
				return errFull
			}
		}
	}
	return s.memory.Put(ctx, name, data)
}

// TestLogComesFirst checks that a base snapshot that is waiting for the log is removed if it may be
// what prevents the log from being written.
func TestLogComesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		r, end := recorded(t, Config{
			Store: noLogSpace{store}, Source: m, Group: "g", BaseInterval: time.Hour,
		})
		defer end()
		time.Sleep(2 * time.Hour)
		m.propose("b")
		time.Sleep(takeoverDelay + maxRetryDelay)
		if got := r.Status(); got.Archived.Index != 2 || got.Base.Index != 2 || got.Problem != "" {
			t.Errorf("%+v", got)
		}
		mustVerify(t, store)
	})
}
