package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/archive"
)

// openPast returns a member whose key k has the values 2 to 4 at those revisions.
func openPast(
	t *testing.T, fs vfs.FS, wrap func(archive.Store) archive.Store,
) (*pastModel, archive.Store) {
	var to archive.Store
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	if wrap != nil {
		to = wrap(to)
	}
	m := &pastModel{t: t, member: openArchived(t, fs, to)}
	t.Cleanup(func() { m.member.Close() })
	m.awaitArchive()
	for revision := 2; revision <= 4; revision++ {
		m.member.MustPut(t, "k", fmt.Sprint(revision))
	}
	return m, to
}

func (m *pastModel) compact(revision int64) {
	membertest.MustSucceed(m.t)(m.member.Keys.Compact(m.t.Context(),
		&pb.CompactionRequest{Revision: revision}))
}

// racedStore runs a function once, after the revision was read or before changes are searched.
type racedStore struct {
	keys.Store
	afterRevision, beforeChanges func()
}

func runOnce(f *func()) {
	if run := *f; run != nil {
		*f = nil
		run()
	}
}

func (s *racedStore) Revision() int64 {
	defer runOnce(&s.afterRevision)
	return s.Store.Revision()
}

func (s *racedStore) Changes(
	of mvcc.Selection, from, to int64, limit int,
) ([]mvcc.Revision, int64, error) {
	runOnce(&s.beforeChanges)
	return s.Store.Changes(of, from, to, limit)
}

func TestCompactionOvertakesAReadWithoutAMoment(t *testing.T) {
	t.Parallel()
	m, _ := openPast(t, vfs.NewMem(), nil)
	service := *m.member.Keys
	service.Store = &racedStore{Store: service.Store, afterRevision: func() {
		m.member.MustPut(t, "k", "5")
		m.compact(5)
	}}
	source := subtree.Source{Past: &service}
	var got string
	revision, err := source.RangeAt(t.Context(), &pb.RangeRequest{Key: []byte("k")},
		subtree.Moment{}, func(resp *pb.RangeResponse) error {
			got = string(resp.Kvs[0].Value)
			return nil
		})
	if err != nil || revision != 4 || got != "4" {
		t.Errorf("got %q at revision %d, %v", got, revision, err)
	}
}

func TestCompactionOvertakesTheSearchForATime(t *testing.T) {
	t.Parallel()
	m, _ := openPast(t, vfs.NewMem(), nil)
	m.pause()
	m.member.MustPut(t, "k", "5")
	service := *m.member.Keys
	service.Store = &racedStore{Store: service.Store, beforeChanges: func() { m.compact(5) }}
	got, err := listChanges(t, &service, m.pauses[0].Time.Add(time.Millisecond))
	if err != nil || got != "5" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestChangesSinceTheEpoch(t *testing.T) {
	t.Parallel()
	m, _ := openPast(t, vfs.NewMem(), nil)
	m.compact(3)
	got, err := listChanges(t, m.member.Keys, time.Unix(0, 0))
	if err != nil || got != "234" {
		t.Errorf("got %q, %v", got, err)
	}
}

// listChanges returns the values of the key k since a time, without separators.
func listChanges(t *testing.T, s *keys.Service, since time.Time) (values string, err error) {
	err = s.Changes(t.Context(), &keyspb.ChangesRequest{
		Key: []byte("k"), Since: subtree.Moment{Time: since}.Message(), MaxValueBytes: 1,
	}, func(resp *keyspb.ChangesResponse) error {
		for _, c := range resp.Changes {
			values += string(c.Value)
		}
		return nil
	})
	return values, err
}

// takeOver stops the member, and continues its archive with one that is restored without a fence.
// That takes 30 seconds, so it requires synctest.
func (m *pastModel) takeOver(to archive.Store, revision uint64, r restore.Revisions) {
	m.awaitArchive()
	fs := vfs.NewMem()
	err := m.member.Close()
	_, restoreErr := membertest.Restore(m.t.Context(), membertest.SoleConfig(fs), &restore.Job{
		Source: &restore.Archive{Store: to, Point: archive.Point{Label: revision}}, Revisions: r,
	})
	if err := errors.Join(err, restoreErr); err != nil {
		m.t.Fatal(err)
	}
	m.member = openArchived(m.t, fs, to)
	m.awaitArchive()
}

// TestTimeIsNotReadAtAReusedRevision protects an undo, which is reviewed by time and applied by
// revision.
func TestTimeIsNotReadAtAReusedRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, to := openPast(t, vfs.NewMem(), nil)
		m.pause()
		m.member.MustPut(t, "k", "5")
		m.takeOver(to, 3, restore.Revisions{Exact: true})
		m.member.MustPut(t, "k", "a")
		m.member.MustPut(t, "k", "b")
		m.compact(5)
		m.expect("read", "k", subtree.Moment{Revision: 3}, map[string]string{"k": "3"})
		m.expect("read", "k", subtree.Moment{Revision: 4}, map[string]string{"k": "a"})
		at := m.pauses[0].Time
		got, err := m.source().Export(t.Context(), "k", subtree.Moment{Time: at}, false)
		if !errors.Is(err, keys.ErrNoHistory) || !strings.Contains(err.Error(), "issued again") {
			t.Errorf("got %q at revision %d, %v", got.Entries, got.Revision, err)
		}
		values, err := listChanges(t, m.member.Keys, at.Add(time.Millisecond))
		if err != nil || values != "ab" {
			t.Errorf("changes: got %q, %v", values, err)
		}
	})
}

// TestPastOmitsATestOfTheBackup lets a restored copy write to the archive while the cluster is
// down. The cluster then takes its archive back.
func TestPastOmitsATestOfTheBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		m, to := openPast(t, fs, nil)
		m.takeOver(to, 4, restore.Revisions{})
		m.member.MustPut(t, "k", "test")
		m.pause()
		m.member.MustPut(t, "k", "test")
		m.awaitArchive()
		m.member.Close()
		m.member = openArchived(t, fs, to)
		m.member.MustPut(t, "k", "5")
		m.awaitArchive()
		m.member.MustPut(t, "k", "6")
		m.compact(6)
		m.expect("read", "k", subtree.Moment{Time: m.pauses[0].Time}, map[string]string{"k": "4"})
		values, err := listChanges(t, m.member.Keys, time.Unix(1, 0))
		if err != nil || values != "23456" {
			t.Errorf("changes: got %q, %v", values, err)
		}
	})
}

// skewedPast resolves each time to a fixed revision for the keys under /b/.
type skewedPast struct {
	*keys.Service
	revision int64
}

func (p skewedPast) PastRange(
	ctx context.Context, req *keyspb.PastRangeRequest, send func(*keyspb.PastRangeResponse) error,
) error {
	if req.At.UnixMillis != 0 && string(req.Range.Key) == "/b/" {
		req.At = &keyspb.Moment{Revision: p.revision}
	}
	return p.Service.PastRange(ctx, req, send)
}

func TestUndoResolvesTheTimeForEachPrefix(t *testing.T) {
	t.Parallel()
	m, _ := openPast(t, vfs.NewMem(), nil)
	m.member.MustPut(t, "/a/1", "good") // revision 5
	m.member.MustPut(t, "/b/1", "good")
	m.pause()
	m.member.MustPut(t, "/a/1", "bad")
	m.member.MustPut(t, "/b/1", "doubtful")
	for revision, isRejected := range map[int64]bool{5: true, 6: false, 7: false, 8: true} {
		source := m.source()
		source.Past = skewedPast{m.member.Keys, revision}
		_, err := source.PlanUndo(t.Context(), subtree.UndoOptions{
			Prefixes: []string{"/a/", "/b/"}, To: subtree.Moment{Time: m.pauses[0].Time},
		})
		if errors.Is(err, subtree.ErrCannotUndo) != isRejected || (err != nil) != isRejected {
			t.Errorf("with revision %d for the second prefix: %v", revision, err)
		}
	}
}

// unlistedStore is an archive that cannot be listed once isDown is set.
type unlistedStore struct {
	archive.Store
	isDown atomic.Bool
}

func (s *unlistedStore) List(
	ctx context.Context, prefix, after string, visit func(archive.Object) error,
) error {
	if s.isDown.Load() {
		return errors.New("the backend is down")
	}
	return s.Store.List(ctx, prefix, after, visit)
}

func TestUnreadableArchiveIsNoDefiniteAnswer(t *testing.T) {
	t.Parallel()
	backend := &unlistedStore{}
	m, _ := openPast(t, vfs.NewMem(), func(to archive.Store) archive.Store {
		backend.Store = to
		return backend
	})
	m.compact(4)
	backend.isDown.Store(true)
	_, err := m.source().Export(t.Context(), "k", subtree.Moment{Revision: 2}, false)
	if !errors.Is(err, keys.ErrArchiveRead) {
		t.Errorf("got %v", err)
	}
}

// withoutIndex is an archive whose index is unreadable, so that reads of the past replay it.
type withoutIndex struct{ archive.Store }

func (s withoutIndex) Read(ctx context.Context, name string) ([]byte, error) {
	if strings.Contains(name, "/index-") {
		return nil, archive.ErrNotExist
	}
	return s.Store.Read(ctx, name)
}

// Holds lets the index be written.
func (withoutIndex) Holds(context.Context, string, []byte) (bool, error) { return true, nil }

// TestDiskFailsDuringAReadOfTheArchive fills the disk a little later in each read. A read must fail
// or be right, and must leave neither files nor a damaged member behind.
func TestDiskFailsDuringAReadOfTheArchive(t *testing.T) {
	t.Parallel()
	fs := &breaking{FS: vfs.NewMem(), dir: walkDir}
	m, _ := openPast(t, fs, func(to archive.Store) archive.Store { return withoutIndex{to} })
	m.compact(4)
	for failures := 0; ; failures++ {
		got, err := m.source().Export(t.Context(), "k", subtree.Moment{Revision: 3}, false)
		if _, statErr := fs.Stat(fs.PathJoin("data", walkDir)); statErr == nil {
			t.Fatalf("the temporary directory remains after %v", err)
		}
		m.member.MustPut(t, "other", "v")
		if errors.Is(err, keys.ErrArchiveRead) && failures < 1000 {
			continue
		}
		if err != nil || failures == 0 || string(got.Entries[0].Value) != "3" {
			t.Fatalf("after %d failures: %q, %v", failures, got.Entries, err)
		}
		return
	}
}
