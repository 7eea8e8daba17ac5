package host_test

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

// counterEngine stores a counter in a file. It keeps unsynced transactions in memory, so Close is
// like a power loss. Its snapshots are followed by padding, which stands for a large database.
type counterEngine struct {
	padding int64

	mu        sync.Mutex
	path      string
	pending   counter
	committed counterRecord
	applied   int // calls of Apply
	failure   error
}

type counterRecord struct {
	N        int
	Metadata map[string][]byte
}

func (e *counterEngine) Open(dir string) (map[string][]byte, error) {
	e.path, e.committed = filepath.Join(dir, "db"), counterRecord{Metadata: map[string][]byte{}}
	b, err := os.ReadFile(e.path)
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(b)).Decode(&e.committed)
	} else if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	e.pending.N = e.committed.N
	return maps.Clone(e.committed.Metadata), err
}

func (e *counterEngine) Apply(_ host.CommandInfo, command []byte) ([]byte, error) {
	e.applied++
	return e.pending.Apply(command)
}

func (e *counterEngine) Commit(metadata map[string][]byte) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.failure != nil && e.pending.N != e.committed.N {
		return e.failure
	}
	e.committed.N = e.pending.N
	maps.Copy(e.committed.Metadata, metadata)
	maps.DeleteFunc(e.committed.Metadata, func(_ string, value []byte) bool { return value == nil })
	return nil
}

func (e *counterEngine) Query([]byte) ([]byte, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return fmt.Append(nil, e.committed.N), nil
}

func (e *counterEngine) encode() *bytes.Buffer {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(e.committed); err != nil {
		panic(err)
	}
	return &b
}

func (e *counterEngine) Sync() error  { return os.WriteFile(e.path, e.encode().Bytes(), 0o600) }
func (e *counterEngine) Close() error { return nil }

type filler struct{}

func (filler) Read(b []byte) (int, error) { return len(b), nil }

func (e *counterEngine) Snapshot() (io.ReadCloser, error) {
	return io.NopCloser(io.MultiReader(e.encode(), io.LimitReader(filler{}, e.padding))), nil
}

func (e *counterEngine) Restore(dir string, r io.Reader) error {
	var restored counterEngine
	restored.path = filepath.Join(dir, "db")
	return errors.Join(gob.NewDecoder(r).Decode(&restored.committed), restored.Sync())
}

// engines is a group of counterEngines on the real file system.
type engines struct {
	*group
	dir string
}

func (g engines) open(name string, e host.Engine, cfg host.Config) (*host.Member, error) {
	cfg = g.network.Config(name, cfg)
	cfg.State, cfg.FS, cfg.DataDir, cfg.Logger = host.OnEngine(e), nil, g.dir, g.logger(name)
	cfg.TickInterval = 0
	m, err := host.Open(cfg)
	if err != nil {
		return nil, err
	}
	g.t.Cleanup(func() { _ = m.Close() })
	g.members[name] = m
	return m, m.WaitReady(within(g.t))
}

func (g engines) run(name string, e host.Engine, cfg host.Config) *host.Member {
	g.t.Helper()
	m, err := g.open(name, e, cfg)
	g.must(err)
	return m
}

func (g engines) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// add proposes a number, with the number as the idempotency key.
func (g engines) add(name, number string) error {
	_, err := g.members[name].Propose(host.WithIdempotencyKey(within(g.t), number), []byte(number))
	return err
}

func TestEngine(t *testing.T) {
	t.Parallel()
	g := engines{newGroup(t), t.TempDir()}
	a := g.run("a", &counterEngine{}, host.Config{Bootstrap: true})
	g.must(errors.Join(g.add("a", "1"), g.add("a", "2"), a.Close()))

	full := errors.New("disk full")
	a = g.run("a", &counterEngine{failure: full}, host.Config{})
	if err := g.add("a", "4"); !errors.Is(err, host.ErrUnknown) {
		t.Errorf("a command that could not be committed: %v", err)
	}
	if <-a.Done(); !errors.Is(a.Err(), full) {
		t.Errorf("stopped with %v", a.Err())
	}
	restarted := &counterEngine{}
	a = g.run("a", restarted, host.Config{})
	g.run("b", &counterEngine{}, host.Config{Join: []string{"a:1"}})
	g.must(errors.Join(g.add("b", "1"), g.add("b", "4"))) // retries
	var backup bytes.Buffer
	_, err := a.Backup(within(t), &backup)
	if g.must(err); g.read("a") != 7 || g.read("b") != 7 {
		t.Errorf("the members have %d and %d, want 7", g.read("a"), g.read("b"))
	}
	g.must(errors.Join(g.members["b"].Close(), a.Close()))
	if restarted.applied != 1 {
		t.Errorf("%d commands were applied after the restart, want 1", restarted.applied)
	}

	file := filepath.Join(t.TempDir(), "backup")
	g.must(os.WriteFile(file, backup.Bytes(), 0o600))
	g.run("restored", &counterEngine{}, host.Config{RestoreSnapshot: file})
	g.run("b", &counterEngine{}, host.Config{ForceNewCluster: true})
	for _, name := range []string{"restored", "b"} {
		if g.must(errors.Join(g.add(name, "2"), g.add(name, "8"))); g.read(name) != 15 {
			t.Errorf("%s has %d, want 15", name, g.read(name))
		}
	}

	g.must(os.Remove(restarted.path))
	_, err = g.open("a", &counterEngine{}, host.Config{})
	if !strings.Contains(fmt.Sprint(err), "no valid position") {
		t.Errorf("without its database: %v", err)
	}
}

func TestRecallAndInspectAnEngine(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	g := engines{newGroup(t), t.TempDir()}
	store, err := archive.OpenDirectory(t.TempDir(), true)
	g.must(err)
	a := g.run("a", &counterEngine{}, host.Config{
		Bootstrap: true, Archive: &archive.Config{Store: store},
	})
	g.must(a.Archive().Wait(within(t), a.Applied())) // the base snapshot precedes the commands
	points := map[int]archive.Point{}
	for sum := range 3 {
		_, at, err := a.ProposeIndexed(within(t), []byte("1"))
		g.must(errors.Join(err, a.Archive().Wait(within(t), at)))
		points[sum+1] = archive.Point{Index: at}
	}
	g.must(a.Close())

	parent, e := t.TempDir(), &counterEngine{}
	for sum, p := range points {
		dir := filepath.Join(parent, fmt.Sprint(sum))
		done, err := host.RecallEngine(within(t), store, p, e, dir)
		g.must(err)
		if _, err := e.Open(dir); err != nil || e.committed.N != sum || done.Diverged != nil {
			t.Errorf("recalled %d, want %d: %v, %v", e.committed.N, sum, err, done.Diverged)
		}
		if _, err = host.RecallEngine(within(t), store, p, e, dir); !errors.Is(err, os.ErrExist) {
			t.Errorf("into an existing directory: %v", err)
		}
	}
	_, err = host.RecallEngine(within(t), store, archive.Point{Index: 1 << 40}, e,
		filepath.Join(parent, "future"))
	if left, _ := os.ReadDir(parent); !errors.Is(err, archive.ErrNoSuchState) || len(left) != 3 {
		t.Errorf("a recall that failed with %v left %v", err, left)
	}

	dir := filepath.Join(g.dir, "a")
	in, err := host.InspectEngine(dir, e)
	if g.must(err); in.Index < points[3].Index || len(in.Members) != 1 || in.Kind != "OnEngine" {
		t.Errorf("with the engine: %+v", in)
	}
	in, err = host.Inspect(dir, nil)
	if g.must(err); in.Database != filepath.Dir(e.path) || in.Bytes == 0 {
		t.Errorf("without the engine: %+v", in)
	}
	g.must(os.Remove(e.path))
	if _, err := host.Inspect(dir, nil); !strings.Contains(fmt.Sprint(err), "missing") {
		t.Errorf("without the database: %v", err)
	}
}

// heapWatcher records the largest live heap while a snapshot is restored.
type heapWatcher struct {
	counterEngine
	peak uint64
}

func liveHeap() uint64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

func (e *heapWatcher) Restore(dir string, r io.Reader) error {
	err := e.counterEngine.Restore(dir, r)
	for err == nil {
		e.peak = max(e.peak, liveHeap())
		_, err = io.CopyN(io.Discard, r, e.padding/4)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func TestEngineSnapshotIsStreamed(t *testing.T) {
	testrun.RequireE2E(t)
	if testrun.InSubprocess(t, nil) { // it measures the heap
		return
	}
	const size = 128 << 20
	g := engines{newGroup(t), t.TempDir()}
	g.run("a", &counterEngine{padding: size}, host.Config{Bootstrap: true})
	before, receiver := liveHeap(), &heapWatcher{counterEngine: counterEngine{padding: size}}
	b := g.run("b", receiver, host.Config{Join: []string{"a:1"}})
	if g.must(b.Close()); receiver.peak == 0 || receiver.peak > before+size/2 {
		t.Errorf("the heap grew from %d to %d MiB", before>>20, receiver.peak>>20)
	}
}
