package place

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// counter is the archive.Source of a group whose state and label are its number of entries.
type counter struct {
	mu      sync.Mutex
	entries []*raftpb.Entry
}

func (c *counter) add() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, &raftpb.Entry{
		Index: new(uint64(len(c.entries) + 1)), Term: new(uint64(1)), Data: []byte{1},
	})
}

func (c *counter) Applied() (group.Index, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return group.Index(len(c.entries)), uint64(len(c.entries))
}

func (c *counter) Read(context.Context) (group.Index, error) {
	index, _ := c.Applied()
	return index, nil
}

func (c *counter) Committed(first group.Index, _ uint64) ([]*raftpb.Entry, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[first-1:], nil
}

func (c *counter) KeepLog(group.Index) {}

func (c *counter) View() (group.View, uint64, error) {
	_, label := c.Applied()
	return new(count(label)), label, nil
}

// count is a state of a counter, as a group.View and as an archive.State.
type count uint64

func (c *count) Position() group.Position { return group.Position{Index: group.Index(*c), Term: 1} }
func (c *count) Close() error             { return nil }

func (c *count) WriteTo(w io.Writer) (int64, error) {
	n, err := fmt.Fprint(w, *c)
	return int64(n), err
}

func (c *count) Begin(_ group.Index, _ group.Term, from io.Reader) error {
	_, err := fmt.Fscan(from, c)
	return err
}

func (c *count) Apply(entries []*raftpb.Entry) error {
	*c += count(len(entries))
	return nil
}

func (c *count) ApplyTo(uint64, []*raftpb.Entry) (bool, error) {
	return false, errors.ErrUnsupported
}

// TestLeaderChangesDuringKeyRotation passes the leadership between members that run with the key
// file from before a rotation ("old") and from after it ("new").
func TestLeaderChangesDuringKeyRotation(t *testing.T) {
	old, err1 := age.GenerateX25519Identity()
	next, err2 := age.GenerateX25519Identity()
	must(t, errors.Join(err1, err2))
	keyFiles := map[string]string{
		"old": old.String(), "new": fmt.Sprintf("%s\n%s\n%s", secret.DecryptsOnly, old, next),
		"new key alone": next.String(),
	}
	for _, c := range []struct{ logicalCluster, leaders string }{
		{"", "old new old new"},
		{"", "new old old new"},
		{"shop", "old new old new"},
		{"shop", "new old old new"},
	} {
		dir, keyFile := t.TempDir(), filepath.Join(t.TempDir(), "keys")
		open := func(t *testing.T, keys string) archive.Store {
			replaceFile(t, keyFile, keyFiles[keys])
			store, err := Open(dir, keyFile, true)
			must(t, err)
			if c.logicalCluster == "" {
				return store
			}
			// Another logical cluster has been archived before the rotation.
			if keys == "old" {
				must(t, store.Put(t.Context(), "clusters/a/run-1/end", nil))
				must(t, store.Put(t.Context(), "clusters/a/run-2/end", nil))
				must(t, store.Put(t.Context(), "clusters/a/run-3/end", nil))
			}
			return archive.Below(archive.Below(store, "clusters"), c.logicalCluster)
		}
		t.Run(c.logicalCluster+" "+c.leaders, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				source, current := new(counter), open(t, "new")
				var archived []group.Index
				for leader := range strings.FieldsSeq(c.leaders) {
					archived = append(archived, lead(t, open(t, leader), source)...)
					for _, index := range archived {
						mustRestore(t, current, archive.Point{Index: index}, index)
					}
					mustRestore(t, current, archive.Point{}, archived[len(archived)-1])
					problems, err := archive.Verify(t.Context(), current, nil)
					if err != nil || len(problems) > 0 {
						t.Fatalf("after the leader with the %s keys: %v, %v", leader, problems, err)
					}
				}
				// Once the rotation is complete, the newest state does not depend on the old key.
				mustRestore(t, open(t, "new key alone"), archive.Point{}, archived[len(archived)-1])
			})
		})
	}
}

// lead records for one term, and returns the indexes that the recorder has reported as restorable.
func lead(t *testing.T, store archive.Store, source *counter) (archived []group.Index) {
	t.Helper()
	source.add()
	r := archive.New(archive.Config{
		Store: store, Source: source, Group: "g", Retention: &archive.DefaultRetention,
	})
	// A leader that takes the unreadable run for another group's waits for 30 seconds.
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { r.Record(ctx) })
	for range 2 {
		synctest.Wait()
		source.add()
		index, _ := source.Applied()
		if err := r.Wait(ctx, index); err != nil {
			t.Fatalf("entry %d was not archived: %v; %+v", index, err, r.Status())
		}
		archived = append(archived, index)
	}
	r.Flush(ctx)
	return archived
}

func mustRestore(t *testing.T, from archive.Store, p archive.Point, want group.Index) {
	t.Helper()
	var got count
	_, err := archive.Restore(t.Context(), from, p, &got, nil)
	if err != nil || got != count(want) {
		t.Fatalf("the state %v: got %d and %v, want %d", p, got, err, want)
	}
}
