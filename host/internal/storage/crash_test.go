package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// appendLog is an in-memory state that concatenates its commands.
type appendLog struct{ text []byte }

func (s *appendLog) Apply(_ hoststate.CommandInfo, command []byte) ([]byte, error) {
	s.text = append(s.text, command...)
	return nil, nil
}

func (s *appendLog) BeginSnapshot(w io.Writer) (func(io.Writer) error, error) {
	_, err := w.Write(s.text)
	return nil, err
}

func (s *appendLog) Restore(r io.Reader) (err error) {
	s.text, err = io.ReadAll(r)
	return err
}

// stateKind is one kind of Machine with a script of entries to apply.
type stateKind struct {
	t     *testing.T
	state func() opener
	runs  []run
	// valid holds the expected snapshot at each position of the script. last is the final position.
	valid map[group.Index]string
	last  group.Position
}

func eachStateKind(t *testing.T, test func(t *testing.T, k *stateKind)) {
	for name, state := range map[string]func() opener{
		"InMemory": func() opener { return inMemoryOf(&appendLog{}) },
		"OnDisk": func() opener {
			// The operation that hit the corruption also fails.
			return diskWith(DiskOptions{Apply: appendTo, Fatal: func(error) {}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := &stateKind{t: t, state: state, runs: randomRuns(rand.New(rand.NewPCG(5, 6)), 5)}
			m := k.mustOpen(vfs.NewMem())
			defer m.Close()
			k.valid = map[group.Index]string{1: string(streamOf(t, m))}
			for i := range k.runs {
				replay(t, m, k.runs[i:i+1])
				k.last = m.Position()
				k.valid[k.last.Index] = string(streamOf(t, m))
			}
			test(t, k)
		})
	}
}

func (k *stateKind) open(fs vfs.FS) (Machine, error) {
	return k.state()(fs)
}

func (k *stateKind) mustOpen(fs vfs.FS) Machine {
	m, err := k.open(fs)
	k.must(err)
	return m
}

func (k *stateKind) must(err error) {
	if k.t.Helper(); err != nil {
		k.t.Fatal(err)
	}
}

// begin applies part of the script and stages the snapshot of its final position.
func (k *stateKind) begin(m Machine, flushed func()) {
	for i := range 2 {
		replay(k.t, m, k.runs[i:i+1])
		k.must(m.Flush())
		flushed()
	}
	k.must(m.Stage(k.last, strings.NewReader(k.valid[k.last.Index])))
}

var errInvalidState = errors.New("state matches no position of the script")

// reopen opens a state and checks that it matches a position of the script. With install, it also
// installs the staged snapshot, as a member does whose Raft log refers to it.
func (k *stateKind) reopen(fs vfs.FS, install bool) (at group.Index, err error) {
	m, err := k.open(fs)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	if install && m.Position().Index != k.last.Index {
		if err := m.Install(k.last); err != nil {
			return 0, err
		}
	}
	v, err := m.View()
	if err != nil {
		return 0, err
	}
	var got bytes.Buffer
	if _, err := v.WriteTo(&got); errors.Join(err, v.Close()) != nil {
		return 0, err
	}
	if at = m.Position().Index; got.String() != k.valid[at] {
		return at, fmt.Errorf("%w, at %d: %q", errInvalidState, at, &got)
	}
	return at, nil
}

// TestHostStateCrashAtEachOperation simulates a power loss before each file operation while a
// state is created, written, received and installed. At some of those points it also crashes during
// the recovery.
func TestHostStateCrashAtEachOperation(t *testing.T) {
	eachStateKind(t, func(t *testing.T, k *stateKind) {
		c := faultfs.NewCutter(testrun.Size(0, 1))
		c.SkipRepeats = true
		defer c.Set(nil)
		least, staged := group.Index(0), false
		every := 1
		if strings.HasSuffix(t.Name(), "OnDisk") {
			every = testrun.Size(23, 7)
		}
		twice := c.SetTwice(every, func(fs vfs.FS, name string) {
			if t.Failed() {
				return
			}
			if at, err := k.reopen(fs, false); err != nil || at < least {
				t.Errorf("%s: at %d, and %d was durable: %v", name, at, least, err)
			}
			if _, err := k.reopen(fs, staged); err != nil {
				t.Errorf("%s: at the second start: %v", name, err)
			}
		})
		m := k.mustOpen(c.FS())
		promise := func() {
			now := m.DurableIndex()
			c.Between(func() { least = now })
		}
		k.begin(m, promise)
		c.Between(func() { staged = true })
		k.must(m.Install(k.last))
		promise()
		k.must(m.Close())
		c.Cut("the end")
		if least != k.last.Index || c.Ops < 15 || *twice == 0 {
			t.Errorf("durable up to %d; %d operations, %d second cuts", least, c.Ops, *twice)
		}
	})
}

// TestIOErrorIsNotMistakenForMissingState checks that a failed stat or open does not cause the
// existing state to be overwritten.
func TestIOErrorIsNotMistakenForMissingState(t *testing.T) {
	eachStateKind(t, func(t *testing.T, k *stateKind) {
		mem := vfs.NewCrashableMem()
		m := k.mustOpen(mem)
		k.begin(m, func() {})
		want := m.Position().Index
		k.must(m.Close())
		for n := int64(1); ; n++ {
			fs, ops := mem.CrashClone(vfs.CrashCloneCfg{}), atomic.Int64{}
			_, err := k.reopen(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				lookup := op.Kind == errorfs.OpStat || op.Kind == errorfs.OpOpen
				if lookup && !strings.Contains(op.Path, dbPrefix) && ops.Add(1) == n {
					return syscall.EIO
				}
				return nil
			})), true)
			if err != nil && !errors.Is(err, syscall.EIO) {
				t.Errorf("I/O error at operation %d: unexpected error %v", n, err)
			}
			if at, err := k.reopen(fs, false); err != nil || at < want {
				t.Errorf("after an I/O error at operation %d: index %d, want %d: %v", n, at, want,
					err)
			}
			if _, err := k.reopen(fs, true); err != nil {
				t.Errorf("after an I/O error at operation %d: install snapshot: %v", n, err)
			}
			if ops.Load() < n {
				if n < 3 {
					t.Errorf("only %d operations", n-1)
				}
				return
			}
		}
	})
}

// TestHostStateWithCorruptFiles flips bits in and truncates each file of a state. The state must
// be rejected or valid. A corrupt pointer file must not cause other files to be lost: restoring it
// recovers everything.
func TestHostStateWithCorruptFiles(t *testing.T) {
	eachStateKind(t, func(t *testing.T, k *stateKind) {
		mem := vfs.NewCrashableMem()
		m := k.mustOpen(mem)
		k.begin(m, func() {})
		want := m.Position().Index
		k.must(m.Close())
		refused := 0
		for path, whole := range filesBelow(t, mem, "state") {
			for _, damaged := range corrupt(whole) {
				fs := mem.CrashClone(vfs.CrashCloneCfg{})
				k.must(disk.Replace(fs, path, bytes.NewReader(damaged)))
				_, err := k.reopen(fs, false)
				if err == nil {
					_, err = k.reopen(fs, true)
				}
				if errors.Is(err, errInvalidState) {
					t.Fatalf("%s with %.40q: %v", path, damaged, err)
				}
				if err == nil {
					continue
				}
				if refused++; strings.Contains(path, dbPrefix) {
					continue
				}
				k.must(disk.Replace(fs, path, bytes.NewReader(whole)))
				at, err := k.reopen(fs, false)
				if _, later := k.reopen(fs, true); err != nil || later != nil || at < want {
					t.Fatalf("%s was %.40q and has been restored: index %d, want %d: %v, %v", path,
						damaged,
						at, want, err, later)
				}
			}
		}
		if refused < 50 {
			t.Errorf("only %d corruptions were rejected", refused)
		}
	})
}

// corrupt returns truncated and bit-flipped copies of a file.
func corrupt(whole []byte) (all [][]byte) {
	for at := 0; at < len(whole); at += 1 + len(whole)/20 {
		flipped := bytes.Clone(whole)
		flipped[at] ^= 2
		all = append(all, whole[:at], flipped)
	}
	return all
}

// filesBelow returns the contents of all files, by path.
func filesBelow(t *testing.T, fs vfs.FS, dirs ...string) map[string][]byte {
	files := map[string][]byte{}
	for ; len(dirs) > 0; dirs = dirs[1:] {
		if names, err := fs.List(dirs[0]); err == nil { // otherwise it is a file
			for _, name := range names {
				dirs = append(dirs, fs.PathJoin(dirs[0], name))
			}
			continue
		}
		f, err := fs.Open(dirs[0])
		if err != nil {
			t.Fatal(err)
		}
		files[dirs[0]], err = io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// TestCorruptionOnReadIsFatal checks that an application cannot mistake an unreadable key for a
// missing one.
func TestCorruptionOnReadIsFatal(t *testing.T) {
	mem, random := vfs.NewMem(), rand.NewChaCha8([32]byte{})
	m := testDisk(t, mem, onDiskOf(appendTo))
	value := make([]byte, 64<<10)
	for _, key := range []string{"ua", "ub", "uc"} {
		_, _ = random.Read(value) // never fails
		if err := m.current.db.Set([]byte(key), value); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(m.Flush(), m.Close()); err != nil {
		t.Fatal(err)
	}
	for path, whole := range filesBelow(t, mem, "state") {
		if at := bytes.Index(whole, value[100:200]); at >= 0 {
			whole[at] ^= 1
			if err := disk.Replace(mem, path, bytes.NewReader(whole)); err != nil {
				t.Fatal(err)
			}
		}
	}
	var ended atomic.Bool
	fatal := func(error) { ended.Store(true) }
	m = testDisk(t, mem, diskWith(DiskOptions{Apply: appendTo, Fatal: fatal}))
	defer m.Close()
	err := m.ReadKeys(func(r *Reader) error {
		if r.Get([]byte("c")); !ended.Load() {
			t.Error("the fatal handler was not called")
		}
		return nil
	})
	if err == nil {
		t.Error("ReadKeys returned no error")
	}
}

// TestCorruptionAtStartIsAnError checks that corruption found by open is returned rather than
// fatal.
func TestCorruptionAtStartIsAnError(t *testing.T) {
	mem := vfs.NewMem()
	if err := testDisk(t, mem, onDiskOf(appendTo)).Close(); err != nil {
		t.Fatal(err)
	}
	for path, whole := range filesBelow(t, mem, "state") {
		if strings.HasSuffix(path, ".sst") {
			whole[0] ^= 1
			if err := disk.Replace(mem, path, bytes.NewReader(whole)); err != nil {
				t.Fatal(err)
			}
		}
	}
	fatal := func(err error) { t.Errorf("the fatal handler was called: %v", err) }
	_, err := OpenDisk(soleOptions(mem), DiskOptions{Apply: appendTo, Fatal: fatal})
	if err == nil || !strings.Contains(err.Error(), ".sst is corrupt") {
		t.Errorf("got %v", err)
	}
}

// TestFatalErrorPanics checks for the value that package host does not contain.
func TestFatalErrorPanics(t *testing.T) {
	defer func() {
		if _, ok := recover().(FatalPanic); !ok {
			t.Error("a disk error did not cause a FatalPanic")
		}
	}()
	m := testDisk(t, vfs.NewMem(), onDiskOf(appendTo))
	defer m.Close()
	m.opts.Fatal(errors.New("corrupt file"))
}
