package etcddir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
)

const testCluster, testMember = 0xc1, 0xa1

func testOptions(fs vfs.FS) WriterOptions {
	return WriterOptions{FS: fs, Path: "d", SegmentBytes: 12 << 10}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func createAndOpen(t testing.TB, opts WriterOptions) *Writer {
	t.Helper()
	check(t, Create(opts.FS, opts.Path, opts.WAL, testCluster, testMember))
	w, err := OpenWriter(opts)
	check(t, err)
	t.Cleanup(func() { _ = w.Close() })
	return w
}

// testEntry returns an entry whose data depends on its index and term.
func testEntry(index, term uint64) *raftpb.Entry {
	data := bytes.Repeat([]byte{byte(index) | 1}, int(index*index*397+term)%3000)
	return &raftpb.Entry{Index: &index, Term: &term, Data: data}
}

func testState(index, term uint64) etcdsnap.State {
	return etcdsnap.State{
		ConsistentIndex: index, Term: term, ClusterVersion: "3.5.0", Removed: []uint64{0xdead},
		ConfState: etcdsnap.ConfState{Voters: []uint64{testMember}, Learners: []uint64{2}},
		Members: []etcdsnap.Member{
			{ID: 2, PeerURLs: []string{"http://b:1"}, IsLearner: true},
			{ID: testMember, PeerURLs: []string{"http://a:1"}, Name: "a"},
		},
		Revisions: func(func(etcdsnap.Revision) error) error { return nil },
	}
}

func receive(w *Writer, s etcdsnap.State) error {
	db, err := etcdsnap.Prepare(s)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if _, err := db.WriteTo(&b); err != nil {
		return err
	}
	return w.ReceiveSnapshot(s.ConsistentIndex, &b)
}

func readFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// etcdEntries returns the entries that etcd loads after a snapshot. Unlike ReadLog, etcd selects
// the first file by its name, and ignores all entries up to the snapshot.
func etcdEntries(fs vfs.FS, dir string, s Snapshot) ([]*raftpb.Entry, error) {
	names, err := logFiles(fs, dir)
	if err != nil {
		return nil, err
	}
	for first := len(names) - 1; first >= 0; first-- {
		if file, _ := parseLogName(names[first]); file.index > s.Index {
			continue
		}
		v := &etcdVisitor{after: s.Index}
		r := &logReader{visitor: v}
		for i := first; i < len(names); i++ {
			r.path, r.last = fs.PathJoin(dir, names[i]), i == len(names)-1
			if err := r.file(fs); err != nil {
				return nil, err
			}
		}
		matches := func(o Snapshot) bool { return o.Index == s.Index }
		if !slices.ContainsFunc(r.log.Snapshots, matches) {
			return nil, errors.New("snapshot record not found")
		}
		return v.entries, nil
	}
	return nil, errors.New("no WAL file matches the snapshot")
}

type etcdVisitor struct {
	nopVisitor
	after   uint64
	entries []*raftpb.Entry
}

func (v *etcdVisitor) Entry(e *raftpb.Entry) error {
	if e.GetIndex() <= v.after {
		return nil
	}
	at := e.GetIndex() - v.after - 1
	if at > uint64(len(v.entries)) {
		return fmt.Errorf("gap before entry %d", e.GetIndex())
	}
	v.entries = append(v.entries[:at], e)
	return nil
}

// model is the expected state of a WAL. terms[i] is the term of entry i.
type model struct {
	terms              []uint64
	term, vote, commit uint64
}

func (m model) last() uint64 { return uint64(len(m.terms) - 1) }

// crashTest performs random operations, and verifies the directory at each crash point.
type crashTest struct {
	t   *testing.T
	rng *rand.Rand
	w   *Writer
	now model
	// allowed lists the states since the last sync, including those within an operation.
	allowed []model
}

func TestWriterSurvivesPowerLoss(t *testing.T) {
	for seed := range uint64(2) {
		cutter := faultfs.NewCutter(1)
		c := &crashTest{t: t, rng: rand.New(rand.NewPCG(seed, 0))}
		c.w = createAndOpen(t, testOptions(cutter.FS()))
		c.now = model{terms: []uint64{0}}
		c.allow()
		twice := cutter.SetTwice(23, c.verify)
		c.now.term = 1
		for range 40 {
			if c.step() {
				c.allowed = c.allowed[len(c.allowed)-1:]
			}
			c.compare(c.w, "while running")
		}
		if first, _ := c.w.FirstIndex(); first == 1 || *twice == 0 {
			t.Errorf("seed %d: first index %d, %d crashes during recovery", seed, first, *twice)
		}
		cutter.Set(nil)
	}
}

func (c *crashTest) allow() {
	c.allowed = append(c.allowed, c.now)
	c.now.terms = slices.Clone(c.now.terms)
}

// step performs one operation, and reports whether it synced the WAL.
func (c *crashTest) step() (synced bool) {
	m := &c.now
	switch n := c.rng.IntN(12); {
	case n == 0: // the snapshot may replace uncommitted entries after it
		m.term, m.vote, m.commit = m.term+1, 0, m.commit+1+c.rng.Uint64N(4)
		m.terms = slices.Repeat([]uint64{m.term}, int(m.commit)+1)
		c.allow()
		state := testState(m.commit, m.term)
		check(c.t, receive(c.w, state))
		check(c.t, c.w.InstallSnapshot(RaftSnapshot(state), hardState(m.term, 0, m.commit)))
		return true
	case n < 4:
		if m.last() == c.w.LastSnapshot().Index {
			return false
		}
		m.commit = max(m.commit, m.last()-c.rng.Uint64N(2))
		c.allow()
		check(c.t, c.w.WriteCheckpoint(testState(m.commit, m.terms[m.commit])))
		check(c.t, c.w.Purge(m.commit-min(m.commit, c.rng.Uint64N(8))))
		return false
	}
	before, count := *m, 1+c.rng.IntN(5)
	if c.rng.IntN(3) == 0 { // a new leader replaces the uncommitted entries
		m.term, m.vote, count = m.term+1, 1+c.rng.Uint64N(3), 1
		m.terms = m.terms[:m.commit+1]
	}
	var entries []*raftpb.Entry
	for range count {
		entries = append(entries, testEntry(m.last()+1, m.term))
		m.terms = append(slices.Clone(m.terms), m.term)
		partial := c.allowed[len(c.allowed)-1]
		partial.terms = slices.Clone(m.terms)
		c.allowed = append(c.allowed, partial)
	}
	m.commit = before.commit + c.rng.Uint64N(2)
	c.allow()
	synced = c.rng.IntN(4) > 0
	check(c.t, c.w.Append(hardState(m.term, m.vote, m.commit), entries, synced))
	return synced
}

// verify checks that etcd can start after a crash, and that a Writer recovers the same state.
func (c *crashTest) verify(fs vfs.FS, name string) {
	fail := func(err error) {
		if err != nil {
			c.t.Fatalf("%s: %v", name, err)
		}
	}
	log, err := ReadLog(fs, "d/member/wal", nil)
	fail(err)
	s := log.Newest()
	want, err := etcdEntries(fs, "d/member/wal", s)
	fail(err)
	if s.Index > 0 {
		file, err := readFile(fs, "d/member/snap/"+s.fileName())
		fail(err)
		_, err = decodeV2Snapshot(file)
		fail(err)
	}
	w, err := OpenWriter(testOptions(fs))
	fail(err)
	defer w.Close()
	c.compare(w, name)
	last, _ := w.LastIndex()
	if s.Index+uint64(len(want)) != last {
		fail(fmt.Errorf("etcd loads %d entries after entry %d, but the last is %d", len(want),
			s.Index, last))
	}
	if index, err := w.databaseIndex(w.file(database)); index < s.Index || index > log.Commit {
		fail(fmt.Errorf("the database is at entry %d, the WAL has %+v: %v", index, log, err))
	}
	fail(checkErased(w.wal))
}

// checkErased verifies that the last file has only zeros after its records.
func checkErased(l *wal) error {
	file, err := readFile(l.fs, l.path(l.lastSegment()))
	if err == nil && (!allZero(file[l.offset:]) || len(file)%frameBytes != 0) {
		err = fmt.Errorf("the %d bytes after offset %d were not repaired", len(file), l.offset)
	}
	return err
}

// compare checks that a Writer has one of the allowed states.
func (c *crashTest) compare(w *Writer, name string) {
	first, _ := w.FirstIndex()
	last, _ := w.LastIndex()
	entries, err := w.Entries(first, last+1, math.MaxUint64)
	base, _ := w.Term(first - 1)
	hard := w.HardState()
	if err != nil || !slices.ContainsFunc(c.allowed, func(m model) bool {
		return m.last() == last && m.terms[first-1] == base &&
			proto.Equal(hard, hardState(m.term, m.vote, m.commit)) &&
			!slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
				return !proto.Equal(e, testEntry(e.GetIndex(), m.terms[e.GetIndex()]))
			})
	}) || len(entries) != int(last+1-first) {
		c.t.Fatalf("%s: entries %d to %d, %v, error %v; allowed: %+v", name, first, last, hard, err,
			c.allowed)
	}
}

// TestCheckpointHidesReplacedEntries covers entries after a checkpoint that were replaced by
// entries before it. etcd does not read the latter.
func TestCheckpointHidesReplacedEntries(t *testing.T) {
	fs := vfs.NewMem()
	w := createAndOpen(t, testOptions(fs))
	check(t, w.Append(nil, []*raftpb.Entry{testEntry(1, 1), testEntry(2, 1)}, true))
	check(t, w.Append(hardState(2, 0, 1), []*raftpb.Entry{testEntry(1, 2)}, true))
	check(t, w.WriteCheckpoint(testState(1, 2)))
	if entries, err := etcdEntries(fs, "d/member/wal", w.LastSnapshot()); err != nil ||
		len(entries) != 0 {
		t.Errorf("etcd loads %d entries after the checkpoint: %v", len(entries), err)
	}
}

func TestCreateCanBeRepeated(t *testing.T) {
	cutter := faultfs.NewCutter(2)
	cutter.Set(func(fs *vfs.MemFS, name string) {
		err := Create(fs, "d", "", testCluster, testMember)
		if err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatalf("%s: %v", name, err)
		}
		w, err := OpenWriter(testOptions(fs))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		d, err := w.Directory()
		if err != nil || d.Log.Member != testMember || d.Index != 0 || len(d.Members) != 0 {
			t.Fatalf("%s: %+v, %v", name, d, err)
		}
	})
	check(t, Create(cutter.FS(), "d", "", testCluster, testMember))
	cutter.Cut("at the end")
	cutter.Set(nil)

	w, err := OpenWriter(testOptions(cutter.Mem))
	check(t, err)
	check(t, receive(w, testState(5, 1)))
	check(t, w.InstallSnapshot(RaftSnapshot(testState(5, 1)), nil))
	for _, wal := range []string{"", "other"} {
		if err := Create(cutter.Mem, "d", wal, 1, 1); !errors.Is(err, os.ErrExist) {
			t.Errorf("creating over existing data with WAL directory %q returned %v", wal, err)
		}
	}
}

// TestWriterContinuesEtcdWAL appends to the files of each etcd version, after a truncated record.
func TestWriterContinuesEtcdWAL(t *testing.T) {
	for _, version := range []string{"3.5.21", "3.6.5", "3.7.3"} {
		dir := t.TempDir()
		check(t, os.CopyFS(dir, os.DirFS("testdata/"+version)))
		check(t, os.Truncate(dir+"/member/wal/"+logName, 3001))
		opts := WriterOptions{FS: vfs.Default, Path: dir, SegmentBytes: 4000}
		w, err := OpenWriter(opts)
		check(t, err)
		check(t, checkErased(w.wal))
		last, _ := w.LastIndex()
		for i := range uint64(9) {
			check(t, w.Append(nil, []*raftpb.Entry{testEntry(last+1+i, 9)}, false))
		}
		if _, err := OpenWriter(opts); !errors.Is(err, ErrInUse) {
			t.Errorf("a second Writer returned %v", err)
		}
		check(t, w.Close())
		log, err := ReadLog(vfs.Default, dir+"/member/wal", nil)
		if err != nil || log.Last != last+9 || log.Torn != "" || len(w.wal.segments) < 2 {
			t.Errorf("%s: %+v, %v", version, log, err)
		}
	}
}

func TestCheckpointMetadata(t *testing.T) {
	for version, storage := range map[string]string{"3.5.0": "", "3.6.0": "3.6.0", "": ""} {
		w := createAndOpen(t, testOptions(vfs.NewMem()))
		check(t, w.Append(hardState(1, 0, 0), []*raftpb.Entry{testEntry(1, 1)}, false))
		state := testState(1, 1)
		state.ClusterVersion, state.DowngradeTarget = version, "3.4.0"
		check(t, w.WriteCheckpoint(state))
		d, err := w.Directory()
		check(t, err)
		head, _ := d.Database.Head()
		target, _ := d.Database.DowngradeTarget()
		if fmt.Sprint(d.Members, d.Removed) != fmt.Sprint(state.Members, state.Removed) ||
			d.Version != version || head.StorageVersion != storage || target != "3.4.0" ||
			d.Index != 1 || d.Log.Commit != 1 || d.v2 == nil {
			t.Errorf("version %q: %+v, %+v, downgrade to %q", version, d, head, target)
		}
	}
}

func TestEntries(t *testing.T) {
	fs := vfs.NewMem()
	w := createAndOpen(t, testOptions(fs))
	for i := range uint64(30) {
		check(t, w.Append(nil, []*raftpb.Entry{testEntry(i+1, 1)}, false))
	}
	size := uint64(proto.Size(testEntry(3, 1)) + proto.Size(testEntry(4, 1)))
	for limit, want := range map[uint64]int{0: 1, size - 1: 1, size: 2, math.MaxUint64: 27} {
		if entries, err := w.Entries(3, 30, limit); len(entries) != want {
			t.Errorf("limit %d: got %d entries, want %d: %v", limit, len(entries), want, err)
		}
	}
	if _, err := w.Entries(1, 32, 0); err != raft.ErrUnavailable {
		t.Errorf("entries after the end: %v", err)
	}
	check(t, w.WriteCheckpoint(testState(30, 1)))
	check(t, w.Purge(20))
	if first, _ := w.FirstIndex(); first == 1 || first > 21 {
		t.Errorf("the first index is %d", first)
	}
	if _, err := w.Entries(1, 2, 0); err != raft.ErrCompacted {
		t.Errorf("purged entries: %v", err)
	}
	at := w.wal.entries[0]
	f, err := fs.OpenReadWrite(w.wal.path(w.wal.segments[0]), vfs.WriteCategoryUnspecified)
	check(t, err)
	_, err = f.WriteAt([]byte{0}, at.offset+int64(at.sizeBytes)/2)
	check(t, err)
	if _, err := w.Entries(w.wal.baseIndex+1, 30, 0); !errors.Is(err, ErrDamaged) {
		t.Errorf("corrupt entry: %v", err)
	}
}

func TestWriterFailures(t *testing.T) {
	full := ""
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full != "" && strings.Contains(op.Path, full) &&
			(op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			return errorfs.ErrInjected
		}
		return nil
	}))
	w := createAndOpen(t, testOptions(fs))
	check(t, w.Append(nil, []*raftpb.Entry{testEntry(1, 1)}, true))
	newer := testState(9, 1)
	newer.ClusterVersion = "3.99.0"
	full = "checkpoint"
	for name, err := range map[string]error{
		"failed checkpoint":   w.WriteCheckpoint(testState(1, 1)),
		"invalid snapshot":    w.ReceiveSnapshot(9, strings.NewReader("not a database")),
		"unsupported version": receive(w, newer),
	} {
		if err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if names, _ := fs.List("d/member/snap"); len(names) != 1 {
		t.Errorf("the failures left %v", names)
	}
	check(t, w.Append(nil, []*raftpb.Entry{testEntry(2, 1)}, true))

	full = ".wal"
	first := w.Append(nil, []*raftpb.Entry{testEntry(3, 1)}, true)
	full = ""
	if err := w.Append(nil, nil, true); first == nil || err != first {
		t.Errorf("a failed sync returned %v, and the next one %v", first, err)
	}

	for name, misuse := range map[string]func(w *Writer) error{
		"gap": func(w *Writer) error {
			return w.Append(nil, []*raftpb.Entry{testEntry(2, 1)}, true)
		},
		"commit": func(w *Writer) error { return w.Append(hardState(1, 0, 1), nil, true) },
		"checkpoint ahead of the WAL": func(w *Writer) error {
			return w.WriteCheckpoint(testState(1, 1))
		},
		"snapshot without a database": func(w *Writer) error {
			return w.InstallSnapshot(RaftSnapshot(testState(1, 1)), nil)
		},
	} {
		if misuse(createAndOpen(t, testOptions(vfs.NewMem()))) == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// TestCheckpointLosesToSnapshot installs a snapshot while an older checkpoint is being written.
func TestCheckpointLosesToSnapshot(t *testing.T) {
	w := createAndOpen(t, testOptions(vfs.NewMem()))
	check(t, w.Append(hardState(1, 0, 1), []*raftpb.Entry{testEntry(1, 1)}, true))
	state := testState(1, 1)
	state.Revisions = func(func(etcdsnap.Revision) error) error {
		if w.LastSnapshot().Index == 9 {
			return nil
		}
		return errors.Join(receive(w, testState(9, 2)),
			w.InstallSnapshot(RaftSnapshot(testState(9, 2)), nil))
	}
	check(t, w.WriteCheckpoint(state))
	if index, err := w.databaseIndex(w.file(database)); index != 9 {
		t.Errorf("the database is at entry %d: %v", index, err)
	}
}

// FuzzOpenWriter checks that any WAL that a Writer accepts can be read back and continued.
func FuzzOpenWriter(f *testing.F) {
	f.Add(golden(f))
	f.Add(golden(f)[:1003])
	run := func(t *testing.T, data []byte) {
		fs := vfs.NewMem()
		check(t, Create(fs, "d", "", testCluster, testMember))
		file, err := fs.Create("d/member/wal/"+logName, vfs.WriteCategoryUnspecified)
		check(t, err)
		_, err = file.Write(slices.Clone(data))
		check(t, err)
		w, err := OpenWriter(testOptions(fs))
		if err != nil {
			return
		}
		first, _ := w.FirstIndex()
		last, _ := w.LastIndex()
		_, err = w.Entries(first, last+1, math.MaxUint64)
		check(t, err)
		check(t, w.Append(nil, []*raftpb.Entry{testEntry(last+1, 1)}, true))
		if log, err := ReadLog(fs, "d/member/wal", nil); err != nil || log.Last != last+1 {
			t.Fatalf("after appending entry %d: %+v, %v", last+1, log, err)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		run(t, data)
		run(t, withChecksums(data))
	})
}
