package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

// attachBackup is the member.Feature of these tests.
func attachBackup(a *member.Assembly) error {
	Attach(a)
	return nil
}

func archiverOf(s *membertest.Member) *Archiver { return s.Monitor.Backup.(*Archiver) }

// openArchived opens a member that writes an archive.
func openArchived(t *testing.T, fs vfs.FS, to archive.Store) *membertest.Member {
	t.Helper()
	cfg := membertest.SoleConfig(fs)
	cfg.Archive = &archive.Config{Store: to, Interval: time.Millisecond, BaseLogBytes: 4 << 10}
	s, err := membertest.Open(cfg, attachBackup)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// writeAtOnce writes from several goroutines, so that entries hold multiple requests.
func writeAtOnce(t *testing.T, s *membertest.Member, seed uint64) {
	t.Helper()
	var writing sync.WaitGroup
	for client := range uint64(8) {
		writing.Go(func() {
			rng := rand.New(rand.NewPCG(seed, client))
			key := func() []byte { return fmt.Append(nil, "key", rng.IntN(40)) }
			for i := range 25 {
				put := &pb.PutRequest{Key: key(), Value: fmt.Append(nil, client, i)}
				var err error
				switch rng.IntN(5) {
				case 0:
					_, err = s.Keys.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: key()})
				case 1:
					var lease *pb.LeaseGrantResponse
					lease, err = s.Leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 1000})
					put.Lease = lease.GetID()
				case 2:
					_, err = s.Keys.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
						{Request: &pb.RequestOp_RequestPut{RequestPut: put}},
						{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{
							Key: []byte("sum"), Value: put.Value,
						}}},
					}})
				}
				if err == nil {
					_, err = s.Keys.Put(t.Context(), put)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	writing.Wait()
}

// TestEveryRevisionIsRestored restarts a member repeatedly and checks that restores at random
// revisions have the same keys and hash as the member.
func TestEveryRevisionIsRestored(t *testing.T) {
	t.Parallel()
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	s := openArchived(t, fs, to)
	if err := archiverOf(s).Wait(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(3) {
		writeAtOnce(t, s, seed)
		if seed == 1 { // otherwise the next start uploads the rest
			if err := archiverOf(s).Wait(t.Context(), s.Local.Engine.Status().Applied); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = openArchived(t, fs, to)
	}
	defer s.Close()
	if err := archiverOf(s).Wait(t.Context(), s.Local.Engine.Status().Applied); err != nil {
		t.Fatal(err)
	}
	if problems, err := archive.Verify(t.Context(), to, nil); err != nil || len(problems) > 0 {
		t.Fatalf("%v, %v", problems, err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	last := s.Store.Revision()
	for range 12 {
		checkRestored(t, s, to, 2+rng.Int64N(last-1))
	}
	checkRestored(t, s, to, last)
}

func checkRestored(t *testing.T, s *membertest.Member, from archive.Store, revision int64) {
	t.Helper()
	cfg := membertest.SoleConfig(vfs.NewMem())
	result, err := membertest.RestoreArchive(t.Context(), cfg, from,
		archive.Point{Label: uint64(revision)}, true)
	if err != nil || result.NextRevision != revision {
		t.Fatalf("revision %d: %+v, %v", revision, result, err)
	}
	opts := cfg.Store
	opts.FS, opts.Dir = cfg.FS, "data/state"
	got, err := store.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer got.Close()
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision}
	have, err1 := got.Range(t.Context(), all)
	want, err2 := s.Store.Range(t.Context(), all)
	if err1 != nil || err2 != nil || fmt.Sprint(have.Kvs) != fmt.Sprint(want.Kvs) {
		t.Errorf("revision %d: %v, %v; want %v, %v", revision, have, err1, want, err2)
	}
	hash1, err1 := got.HashAt(t.Context(), revision, mvcc.HashRetained)
	hash2, err2 := s.Store.HashAt(t.Context(), revision, mvcc.HashRetained)
	if err1 != nil || err2 != nil || hash1.Hash != hash2.Hash {
		t.Errorf("revision %d: hash %x, %v; want %x, %v", revision, hash1.Hash, err1, hash2.Hash,
			err2)
	}
	checkRaised(t, from, revision, fmt.Sprint(want.Kvs))
}

// checkRaised restores with a revision bump, as "kvorum restore" does, which keeps few keys in
// memory.
func checkRaised(t *testing.T, from archive.Store, revision int64, want string) {
	t.Helper()
	cfg := membertest.SoleConfig(vfs.NewMem())
	result, err := membertest.RestoreArchive(t.Context(), cfg, from,
		archive.Point{Label: uint64(revision)}, false)
	if err != nil {
		t.Fatalf("revision %d: %v", revision, err)
	}
	opts := cfg.Store
	opts.FS, opts.Dir = cfg.FS, "data/state"
	got, err := store.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer got.Close()
	have, err := got.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil || fmt.Sprint(have.Kvs) != want || result.Contents.Keys != len(have.Kvs) {
		t.Errorf("revision %d: %d keys, %v, %v; want %v", revision, result.Contents.Keys,
			have, err, want)
	}
}

// waitTried blocks until the status includes the result of a restore test.
func waitTried(ctx context.Context, s *membertest.Member) error {
	for archiverOf(s).Status().Tried == (archive.Tried{}) {
		if !wait.For(ctx, time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// TestRestoreTestRuns checks that a restore test runs automatically and appears in the member's
// status.
func TestRestoreTestRuns(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	s := openArchived(t, vfs.NewMem(), to)
	defer s.Close()
	s.MustPut(t, "a", "1")
	if err := waitTried(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	resp, err := s.Monitor.Status(t.Context(), &pb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if a, ok := memberspb.ArchiveOf(resp); !ok || !a.Writes || a.To.IsZero() || a.Tried.IsZero() {
		t.Errorf("archive status is %+v", a)
	}
}

// compactingStore calls reading when a matching object is first read. That happens during a
// restore, because the writer verifies objects with Holds instead.
type compactingStore struct {
	*archive.Directory
	what    string // suffix of the object name
	once    sync.Once
	reading func()
}

func (c *compactingStore) Read(ctx context.Context, name string) ([]byte, error) {
	if strings.HasSuffix(name, c.what) {
		c.once.Do(c.reading)
	}
	return c.Directory.Read(ctx, name)
}

// TestCompactionDuringRestoreTest checks that a concurrent compaction does not fail a restore test.
func TestCompactionDuringRestoreTest(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	opened := make(chan *membertest.Member, 1)
	slow := &compactingStore{Directory: to, what: "/whole", reading: func() {
		s := <-opened
		s.MustPut(t, "a", "2")
		if _, err := s.Keys.Compact(t.Context(), &pb.CompactionRequest{Revision: 3}); err != nil {
			t.Error(err)
		}
	}}
	s := openArchived(t, vfs.NewMem(), slow)
	defer s.Close()
	s.MustPut(t, "a", "1")
	opened <- s
	if err := waitTried(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if got := archiverOf(s).Status(); got.Problem != "" || got.Tried.On.IsZero() {
		t.Errorf("%+v", got)
	}
}

// TestFailedRestoreTestRepairsTheArchive: a corrupt base snapshot does not show in a listing.
// The restore test finds it, and the leader writes a new one.
func TestFailedRestoreTestRepairsTheArchive(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	s := openArchived(t, fs, to)
	err = errors.Join(waitTried(ctx, s), s.Close(), to.Remove(ctx, "tried"))
	if err != nil {
		t.Fatal(err)
	}
	err = to.List(ctx, "", "", func(o archive.Object) error {
		if !strings.Contains(o.Name, "/part-") {
			return nil
		}
		return to.Put(ctx, o.Name, make([]byte, o.SizeBytes))
	})
	if err != nil {
		t.Fatal(err)
	}
	s = openArchived(t, fs, to)
	defer s.Close()
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for {
		tried, err := archive.ReadTried(ctx, to)
		if err == nil && !tried.On.IsZero() && tried.Problem == "" &&
			archiverOf(s).Status().Problem == "" {
			return
		}
		if <-poll.C; ctx.Err() != nil {
			t.Fatalf("no restore test has passed: %+v, %v, %+v", tried, err, archiverOf(s).Status())
		}
	}
}

// TestScratchIsRemoved checks that the next start removes the directory of an interrupted restore
// test.
func TestScratchIsRemoved(t *testing.T) {
	fs := vfs.NewMem()
	cfg := membertest.SoleConfig(fs)
	s, err := membertest.Open(cfg, attachBackup)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	left := fs.PathJoin(cfg.DataDir, datadir.ArchiveScratch)
	if err := fs.MkdirAll(left, 0o700); err != nil {
		t.Fatal(err)
	}
	if s, err = membertest.Open(cfg, attachBackup); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := fs.Stat(left); err == nil {
		t.Errorf("%s still exists", left)
	}
}

// breaking is a file system that fails writes to the restore test's directory. Each test gets
// further than the previous one before that happens.
type breaking struct {
	vfs.FS
	dir         string // the temporary directory whose writes fail
	avail       uint64 // free bytes to report, or 0 for the default
	begun, left atomic.Int64
}

// fails returns the error to inject for a write to name.
func (b *breaking) fails(name string) error {
	if strings.Contains(name, b.dir) && b.left.Add(-1) < 0 {
		return fmt.Errorf("write %s: %w", name, syscall.ENOSPC)
	}
	return nil
}

func (b *breaking) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if b.avail == 0 || strings.HasPrefix(path, os.TempDir()) { // the archive has its own disk
		return b.FS.GetDiskUsage(path)
	}
	return vfs.DiskUsage{AvailBytes: b.avail}, nil
}

func (b *breaking) RemoveAll(name string) error {
	if strings.HasSuffix(name, b.dir) { // called three times for each test
		b.left.Store(b.begun.Add(1))
	}
	return b.FS.RemoveAll(name)
}

func (b *breaking) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := b.fails(name); err != nil {
		return nil, err
	}
	f, err := b.FS.Create(name, c)
	return breakingFile{f, b, name}, err
}

func (b *breaking) Link(from, to string) error {
	return errors.Join(b.fails(to), b.FS.Link(from, to))
}

func (b *breaking) Rename(from, to string) error {
	return errors.Join(b.fails(to), b.FS.Rename(from, to))
}

func (b *breaking) MkdirAll(name string, mode os.FileMode) error {
	return errors.Join(b.fails(name), b.FS.MkdirAll(name, mode))
}

type breakingFile struct {
	vfs.File
	in   *breaking
	name string
}

func (f breakingFile) Write(p []byte) (int, error) {
	if err := f.in.fails(f.name); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

func (f breakingFile) Sync() error { return errors.Join(f.in.fails(f.name), f.File.Sync()) }

// TestScratchThatFails fails the disk at successive points of a restore test. The member must
// report the error and keep running.
func TestScratchThatFails(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	cfg := membertest.SoleConfig(&breaking{dir: datadir.ArchiveScratch, FS: vfs.NewMem()})
	cfg.Archive = &archive.Config{Store: to, Interval: time.Millisecond}
	cfg.Tuning.ArchiveTryInterval = time.Millisecond
	s, err := membertest.Open(cfg, attachBackup)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.MustPut(t, "a", "1")
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	failed := make(map[string]bool)
	for archiverOf(s).Status().Tried.On.IsZero() {
		if problem := archiverOf(s).Status().Problem; problem != "" && !failed[problem] {
			failed[problem] = true
			if !strings.Contains(problem, "no space left") {
				t.Errorf("archive problem is %q", problem)
			}
		}
		<-poll.C
	}
	if len(failed) < 5 {
		t.Errorf("only %v", failed)
	}
	s.MustPut(t, "a", "2")
}

func TestRestoreTestRunsOnceThereIsSpace(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	small := &breaking{dir: datadir.ArchiveScratch, FS: fs, avail: 100 << 10}
	for i, disk := range []vfs.FS{small, fs} {
		s, full := openArchived(t, disk, to), i == 0
		err := waitTried(t.Context(), s)
		got := archiverOf(s).Status()
		if err = errors.Join(err, s.Close()); err != nil || got.Tried.On.IsZero() != full ||
			strings.Contains(got.Problem, "not enough disk space") != full {
			t.Errorf("full disk: %v; got %+v and %v", full, got, err)
		}
	}
}

// TestFailedRestoreTestIsRecorded checks that the next leader reports a failed test and does not
// repeat it immediately.
func TestFailedRestoreTestIsRecorded(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	s := openArchived(t, &breaking{dir: datadir.ArchiveScratch, FS: fs}, to)
	for range 2 { // the second start has a working disk
		if err := waitTried(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		if got := archiverOf(s).Status(); !strings.Contains(got.Problem, "no space left") ||
			!got.Tried.On.IsZero() || got.Untried.IsZero() {
			t.Errorf("%+v", got)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = openArchived(t, fs, to)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	// A test that started but has no result.
	begun := archive.Tried{Begun: time.Now()}
	if err := archive.WriteTried(t.Context(), to, begun); err != nil {
		t.Fatal(err)
	}
	s = openArchived(t, fs, to)
	defer s.Close()
	if err := waitTried(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if got := archiverOf(s).Status(); !got.Tried.On.IsZero() {
		t.Errorf("%+v", got)
	}
}

// TestNewClusterLeavesTheArchive re-creates a cluster with the same names after losing all disks.
// It must serve without overwriting the old cluster's latest state in the archive.
func TestNewClusterLeavesTheArchive(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	s := openArchived(t, vfs.NewMem(), to)
	s.MustPut(t, "a", "1")
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for archiverOf(s).Status().Latest().Label < 2 { // wait for a restorable state
		<-poll.C
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openArchived(t, vfs.NewMem(), to)
	defer s.Close()
	for archiverOf(s).Status().Problem == "" {
		<-poll.C
	}
	s.MustPut(t, "b", "2")
	if got := archiverOf(s).Status(); !strings.Contains(got.Problem, "restore each with --from "+
		to.String()) ||
		!got.Latest().Time.IsZero() {
		t.Errorf("%+v", got)
	}
	cfg := membertest.SoleConfig(vfs.NewMem())
	result, err := membertest.RestoreArchive(t.Context(), cfg, to, archive.Point{}, false)
	if err != nil || result.Contents.Keys != 1 || result.Revision != 2 {
		t.Fatalf("restored %+v, %v", result, err)
	}
	restored, err := membertest.Open(cfg, attachBackup)
	if err != nil {
		t.Fatal(err)
	}
	defer restored.Close()
	if !mayContinue(restored.Assembly, result.At) || mayContinue(s.Assembly, result.At) {
		t.Error("only the restored cluster may continue the archive")
	}
}

// TestArchiveOutlastsTheFirstLeadersDisk checks that the other members would recognize the archive
// after the first leader's removal, although that leader starts before they publish their disks.
func TestArchiveOutlastsTheFirstLeadersDisk(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	membertest.MustSucceed(t)(nil, err)
	archived := func(cfg *member.Config) {
		cfg.Archive = &archive.Config{Store: to, Interval: time.Hour}
	}
	membertest.NewCluster(t, attachBackup).Bootstrap(archived, archived, archived)
	var signs []string
	membertest.WaitFor(t, "the first run", func() bool {
		if c, err := archive.Load(t.Context(), to); err == nil && len(c.Histories) > 0 {
			signs = c.Histories[0].Signs()
		}
		return signs != nil
	})
	if len(signs) < 2 {
		t.Errorf("the archive has only the sign %q", signs)
	}
}

// TestRestoredClusterContinues checks that a restored cluster's revisions exceed all earlier ones,
// that older revisions are compacted, and that it accepts writes.
func TestRestoredClusterContinues(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	s := openArchived(t, vfs.NewMem(), to)
	s.MustPut(t, "a", "1")
	s.MustPut(t, "a", "2")
	if err := archiverOf(s).Wait(t.Context(), s.Local.Engine.Status().Applied); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	cfg := membertest.SoleConfig(vfs.NewMem())
	_, err = membertest.RestoreArchive(t.Context(), cfg, to, archive.Point{}, false)
	if err != nil {
		t.Fatal(err)
	}
	s, err = membertest.Open(cfg, attachBackup)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if got := s.Store.Revision(); got != 3+restoreplan.RevisionBump {
		t.Errorf("starts at revision %d", got)
	}
	if _, err := s.Store.HashAt(t.Context(), 3, mvcc.HashRetained); err == nil {
		t.Error("an old revision can be read")
	}
	s.MustPut(t, "b", "1")
	got, err := s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("c")})
	if err != nil || len(got.Kvs) != 2 || string(got.Kvs[0].Value) != "2" ||
		got.Kvs[0].ModRevision != 3 || got.Kvs[1].ModRevision != 4+restoreplan.RevisionBump {
		t.Errorf("%v, %v", got, err)
	}
}

// failingStore fails after a number of reads.
type failingStore struct {
	archive.Store
	left atomic.Int64
}

var errNoMore = errors.New("the connection is gone")

func (f *failingStore) Read(ctx context.Context, name string) ([]byte, error) {
	if f.left.Add(-1) < 0 {
		return nil, errNoMore
	}
	return f.Store.Read(ctx, name)
}

// TestRestoreIsAtomic interrupts a restore after each object. No member directory may result, and
// the next attempt must succeed.
func TestRestoreIsAtomic(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	s := openArchived(t, vfs.NewMem(), to)
	if err := archiverOf(s).Wait(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	s.MustPut(t, "a", "1")
	// Close waits for the upload only for archiveFlushTimeout.
	err = errors.Join(archiverOf(s).Wait(t.Context(), s.Local.Engine.Status().Applied), s.Close())
	if err != nil {
		t.Fatal(err)
	}
	cfg := membertest.SoleConfig(vfs.NewMem())
	for n := int64(0); ; n++ {
		from := &failingStore{Store: to}
		from.left.Store(n)
		_, err := membertest.RestoreArchive(t.Context(), cfg, from, archive.Point{}, false)
		if err == nil {
			if n < 4 {
				t.Errorf("restore succeeded after only %d reads", n)
			}
			break
		}
		if !errors.Is(err, errNoMore) || datadir.Started(cfg.FS, cfg.DataDir) {
			t.Fatalf("after %d objects: %v", n, err)
		}
	}
	if s, err = membertest.Open(cfg, attachBackup); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if got, err := s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}); err != nil ||
		len(got.Kvs) != 1 {
		t.Errorf("%v, %v", got, err)
	}
}
