package migration

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// defaults holds etcd's default settings.
var defaults = Rules{MinLeaseTTL: 2, MaxLearners: 1}

// migrateAndApply migrates a directory and applies its whole Raft log.
func migrateAndApply(t *testing.T, path string) (*store.Store, *Result) {
	t.Helper()
	from, err := etcddir.Open(vfs.Default, path, "")
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	to := t.TempDir()
	id := raftlog.Identity{Cluster: from.Log.Cluster, Member: group.MemberID(from.Log.Member)}
	opts := Options{
		Store: store.Options{FS: vfs.Default, Dir: filepath.Join(to, "state")},
		Log:   raftlog.Options{FS: vfs.Default, Dir: filepath.Join(to, "log"), Identity: id},
		Rules: defaults,
	}
	result, err := Migrate(from, opts)
	if err != nil {
		t.Fatal(err)
	}
	state, err := store.Open(opts.Store)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = state.Close() })
	log, err := raftlog.Open(opts.Log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	applier, err := core.NewApplier(id.Member, log, state)
	if err != nil {
		t.Fatal(err)
	}
	change := store.EncodeMemberChange(store.MemberChange{ResetHash: true})
	if err := applier.BeginAlone(log, func() error { return nil }, change); err != nil {
		t.Fatal(err)
	}
	return state, result
}

// summarize returns the content of a store in a comparable form.
func summarize(t *testing.T, s *store.Store) map[string]string {
	t.Helper()
	hash, err := s.HashAt(t.Context(), 0, mvcc.HashRetained)
	if err != nil {
		t.Fatal(err)
	}
	version, _ := s.ClusterVersion()
	users := s.Auth().Table()
	m := map[string]string{
		"keys": fmt.Sprintf("%+v", hash), "leases": fmt.Sprint(s.Leases()),
		"alarms":  fmt.Sprint(s.Alarms(0)),
		"version": version.String(), "auth": fmt.Sprint(users.Enabled, users.Revision),
		"users": fmt.Sprint(users.Users), "roles": fmt.Sprint(users.Roles),
		"size":    fmt.Sprint(s.LogicalBytes()),
		"members": fmt.Sprintf("%+v", s.MemberTable()), // includes removed members
	}
	return m
}

// TestReplayMatchesEtcd replays the WAL of a real etcd member on an earlier copy of its database,
// and compares the result with its final database. etcd rejected some of the requests at apply
// time. See etcddir/testdata/README.md.
func TestReplayMatchesEtcd(t *testing.T) {
	for _, version := range []string{"3.5.21", "3.6.5", "3.7.3"} {
		t.Run(version, func(t *testing.T) {
			early := filepath.Join("etcddir", "testdata", version)
			before := sums(t, early)
			late := t.TempDir()
			if err := os.CopyFS(late, os.DirFS(early)); err != nil {
				t.Fatal(err)
			}
			db := filepath.Join(late, "member", "snap", "db")
			if err := os.Rename(filepath.Join(late, "late.db"), db); err != nil {
				t.Fatal(err)
			}
			replayed, from := migrateAndApply(t, early)
			read, to := migrateAndApply(t, late)
			if to.Index < from.Index+20 || to.Last != from.Last {
				t.Errorf("too few entries to compare between %d and %d", from.Index, to.Index)
			}
			got, want := summarize(t, replayed), summarize(t, read)
			for name := range want {
				if got[name] != want[name] {
					t.Errorf("%s: applying the log gives\n%s, etcd has\n%s", name, got[name],
						want[name])
				}
			}
			if replayed.Hash() != read.Hash() {
				t.Error("the hashes differ after the hash reset")
			}
			if replayed.AwaitsHashReset() || read.AwaitsHashReset() {
				t.Error("a store still awaits the hash reset")
			}
			if !reflect.DeepEqual(sums(t, early), before) {
				t.Error("etcd's files have changed")
			}
		})
	}
}

// sums returns the checksums of all files below a directory.
func sums(t *testing.T, dir string) map[string][32]byte {
	t.Helper()
	out := make(map[string][32]byte)
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(filepath.Join(dir, path))
		out[path] = sha256.Sum256(b)
		return err
	})
	if err != nil || len(out) == 0 {
		t.Fatal(err, out)
	}
	return out
}
