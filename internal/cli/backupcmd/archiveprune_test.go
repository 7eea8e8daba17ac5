package backupcmd

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// idleMember is an archive.Source that has applied no entries after the given one.
type idleMember group.Index

func (m idleMember) Read(context.Context) (group.Index, error) { return group.Index(m), nil }
func (m idleMember) Applied() (group.Index, uint64)            { return group.Index(m), uint64(m) }
func (m idleMember) KeepLog(group.Index)                       {}
func (m idleMember) View() (group.View, uint64, error)         { return m, uint64(m), nil }
func (m idleMember) WriteTo(io.Writer) (int64, error)          { return 0, nil }
func (m idleMember) Close() error                              { return nil }

func (m idleMember) Position() group.Position {
	return group.Position{Index: group.Index(m), Term: 1}
}

func (m idleMember) Committed(group.Index, uint64) ([]*raftpb.Entry, error) {
	return nil, errors.New("compacted")
}

func TestPruneDefaultsToThePublishedRetention(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		store, err := archive.OpenDirectory(t.TempDir(), true)
		if err != nil {
			t.Fatal(err)
		}
		var index idleMember
		record := func(name string, keep *archive.Retention) {
			index++
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			r := archive.New(archive.Config{
				Store: store, Source: index, Group: "g", Writer: name, Retention: keep,
				Members: func() []string { return []string{name} },
			})
			var running sync.WaitGroup
			running.Go(func() { r.Record(ctx) })
			running.Wait()
		}
		read := func(args ...string) (archive.Retention, error) {
			cmd := new(cobra.Command)
			cmd.SetContext(t.Context())
			readRetention := addRetentionFlags(cmd)
			if err := cmd.ParseFlags(args); err != nil {
				t.Fatal(err)
			}
			return readRetention(store)
		}

		record("old", nil)
		record("old", nil)
		if _, err := read(); err != nil {
			t.Errorf("nothing has expired: %v", err)
		}
		time.Sleep(400 * day)
		if _, err := read(); err == nil {
			t.Error("the default applies although the members' retention is unknown")
		}
		if _, err := read("--all-days=1", "--daily-days=2", "--weekly-days=3"); err != nil {
			t.Errorf("with all flags: %v", err)
		}

		record("a", &archive.Retention{All: 90 * day, Daily: day, Weekly: 900 * day})
		record("b", &archive.Retention{All: day, Daily: 500 * day, Weekly: day})
		want := archive.Retention{All: 90 * day, Daily: 500 * day}
		if got, err := read("--weekly-days=0"); err != nil || got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	})
}
