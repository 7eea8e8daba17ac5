package simdisk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestScenarios runs the scenarios in testdata. Each line is one of these steps:
//
//	write FILE at=OFF n=LEN with=BYTE
//	create FILE | remove FILE | rename A B | link A B | mkdir DIR
//	sync FILE | syncdir DIR
//	hook fail=PART n=N | hook lie=PART | hook none
//	limit bytes=BYTES | flip FILE bit=N
//	crash data=PERCENT entry=PERCENT seed=N [ordered]
//	ls | read FILE
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var d *FS
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			if td.Cmd != "run" {
				td.Fatalf(t, "unknown command %q", td.Cmd)
			}
			if d == nil || td.HasArg("new") {
				d = New(Options{
					LazyRemove: func(p string) bool { return strings.Contains(p, "lazy") },
				})
			}
			var out strings.Builder
			for line := range strings.Lines(td.Input) {
				next, err := step(d, strings.Fields(line), &out)
				if err != nil {
					fmt.Fprintf(&out, "%s: %v\n", strings.TrimSpace(line), err)
				}
				d = next
			}
			return out.String()
		})
	})
}

func step(d *FS, f []string, out io.Writer) (*FS, error) {
	arg := func(name string) string {
		for _, a := range f[1:] {
			if v, ok := strings.CutPrefix(a, name+"="); ok {
				return v
			}
		}
		return ""
	}
	num := func(name string) (n int) {
		fmt.Sscan(arg(name), &n)
		return n
	}
	switch f[0] {
	case "write":
		h, err := d.OpenReadWrite(f[1], vfs.WriteCategoryUnspecified)
		if err != nil {
			return d, err
		}
		_, err = h.WriteAt(bytes.Repeat([]byte(arg("with")), num("n")), int64(num("at")))
		return d, errors.Join(err, h.Close())
	case "create":
		h, err := d.Create(f[1], vfs.WriteCategoryUnspecified)
		if err != nil {
			return d, err
		}
		return d, h.Close()
	case "remove":
		return d, d.Remove(f[1])
	case "rename":
		return d, d.Rename(f[1], f[2])
	case "link":
		return d, d.Link(f[1], f[2])
	case "mkdir":
		return d, d.MkdirAll(f[1], 0o755)
	case "sync", "syncdir":
		h, err := d.Open(f[1])
		if err != nil {
			return d, err
		}
		return d, errors.Join(h.Sync(), h.Close())
	case "hook":
		switch {
		case arg("fail") != "":
			d.SetHook(FailSyncs(arg("fail"), num("n")))
		case arg("lie") != "":
			d.SetHook(LieAboutSyncs(arg("lie")))
		default:
			d.SetHook(nil)
		}
		return d, nil
	case "limit":
		d.SetLimit(int64(num("bytes")))
		return d, nil
	case "flip":
		return d, d.FlipBit(f[1], int64(num("bit")))
	case "crash":
		loss := Loss{
			DataPercent: num("data"), EntryPercent: num("entry"), Ordered: f[len(f)-1] == "ordered",
		}
		return d.Crash(rand.New(rand.NewPCG(uint64(num("seed")), 0)), loss), nil
	case "ls":
		_, err := io.WriteString(out, d.String())
		return d, err
	case "read":
		b, err := readAll(d, f[1])
		fmt.Fprintf(out, "%s\n", runs(b))
		return d, err
	}
	return d, fmt.Errorf("unknown step %q", f[0])
}

func readAll(d vfs.FS, name string) ([]byte, error) {
	h, err := d.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(h)
	return b, errors.Join(err, h.Close())
}

// runs prints bytes as BYTE*COUNT groups; zero bytes as 0.
func runs(b []byte) string {
	var out []string
	for len(b) > 0 {
		n := 1
		for n < len(b) && b[n] == b[0] {
			n++
		}
		c := "0"
		if b[0] != 0 {
			c = string(b[0])
		}
		out = append(out, fmt.Sprintf("%s*%d", c, n))
		b = b[n:]
	}
	if out == nil {
		return "(empty)"
	}
	return strings.Join(out, " ")
}

// TestLikeMemFS runs random operations on this file system and on Pebble's MemFS, and compares
// every result.
func TestLikeMemFS(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		ours, theirs := vfs.FS(New(Options{})), vfs.FS(vfs.NewMem())
		// In MemFS, a rename into a missing directory loses the file.
		for _, f := range []vfs.FS{ours, theirs} {
			if err := errors.Join(f.MkdirAll("a/b", 0o755), f.MkdirAll("c", 0o755)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 150 {
			what, a := randomStep(rng)
			got, want := a(ours), a(theirs)
			if got != want {
				t.Fatalf("seed %d step %d %s: got %q, MemFS returned %q", seed, i, what, got, want)
			}
		}
	}
}

func randomStep(rng *rand.Rand) (string, func(vfs.FS) string) {
	dirs := []string{"", "a", "a/b", "c"}
	dir := dirs[rng.IntN(len(dirs))]
	name := dir + "/" + string("xyz"[rng.IntN(3)])
	other := dirs[rng.IntN(len(dirs))] + "/" + string("xyz"[rng.IntN(3)])
	off, n, fill := rng.IntN(1500), rng.IntN(1200), byte('A'+rng.IntN(26))
	switch k := rng.IntN(10); k {
	case 0:
		return "mkdir " + dir, func(f vfs.FS) string { return outcome(f.MkdirAll(dir, 0o755)) }
	case 1:
		return "create " + name, func(f vfs.FS) string {
			h, err := f.Create(name, vfs.WriteCategoryUnspecified)
			if err != nil {
				return outcome(err)
			}
			_, err = h.Write(bytes.Repeat([]byte{fill}, n))
			return outcome(errors.Join(err, h.Sync(), h.Close()))
		}
	case 2, 3:
		return fmt.Sprintf("write %s %d %d", name, off, n), func(f vfs.FS) string {
			h, err := f.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
			if err != nil {
				return outcome(err)
			}
			_, err = h.WriteAt(bytes.Repeat([]byte{fill}, n), int64(off))
			return outcome(errors.Join(err, h.Close()))
		}
	case 4:
		return "remove " + name, func(f vfs.FS) string { return outcome(f.Remove(name)) }
	case 5:
		return "rename " + name + " " + other, func(f vfs.FS) string {
			return outcome(f.Rename(name, other))
		}
	case 6:
		// Links use separate names, because renaming one link of a file onto another is a no-op in
		// POSIX but a move in MemFS.
		return "link " + name + " " + other + "-link", func(f vfs.FS) string {
			return outcome(f.Link(name, other+"-link"))
		}
	case 7:
		return "list " + dir, func(f vfs.FS) string {
			names, err := f.List("/" + dir)
			slices.Sort(names)
			return fmt.Sprint(names, outcome(err))
		}
	case 8:
		return "reuse " + name + " " + other, func(f vfs.FS) string {
			if _, err := f.Stat(name); err != nil {
				return outcome(err)
			}
			h, err := f.ReuseForWrite(name, other, vfs.WriteCategoryUnspecified)
			if err != nil {
				return outcome(err)
			}
			_, err = h.Write([]byte{fill, fill})
			return outcome(errors.Join(err, h.Close()))
		}
	default:
		return "read " + name, func(f vfs.FS) string {
			b, err := readAll(f, name)
			st, err2 := f.Stat(name)
			if err2 == nil && st.Size() != int64(len(b)) {
				return "size differs"
			}
			return runs(b) + outcome(err) + outcome(err2)
		}
	}
}

func outcome(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, fs.ErrNotExist), strings.Contains(err.Error(), "not exist"):
		return "no such file"
	default:
		return "error"
	}
}

// TestCrashIsSeeded checks that the same history and seed give the same crash outcome.
func TestCrashIsSeeded(t *testing.T) {
	run := func(seed uint64) string {
		rng := rand.New(rand.NewPCG(seed, 2))
		d := New(Options{})
		for range 60 {
			_, a := randomStep(rng)
			a(d)
		}
		d = d.Crash(rng, DrawLoss(rng))
		var b strings.Builder
		b.WriteString(d.String())
		for line := range strings.Lines(d.String()) {
			if name := strings.Fields(line)[0]; !strings.HasSuffix(name, "/") {
				content, _ := readAll(d, name)
				b.WriteString(runs(content))
			}
		}
		return b.String()
	}
	kept := map[string]bool{}
	for seed := range uint64(200) {
		first := run(seed)
		if second := run(seed); second != first {
			t.Fatalf("seed %d: first\n%s\nsecond\n%s", seed, first, second)
		}
		kept[first] = true
	}
	if len(kept) < 20 {
		t.Fatalf("only %d different outcomes of 200 seeds: the draws have no effect", len(kept))
	}
}

// TestKeepAllLosesNothing compares the disk before and after a process crash.
func TestKeepAllLosesNothing(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 3))
		d := New(Options{})
		for range 60 {
			_, a := randomStep(rng)
			a(d)
		}
		before := d.String()
		if after := d.Crash(rng, KeepAll).String(); after != before {
			t.Fatalf("seed %d: before\n%s\nafter\n%s", seed, before, after)
		}
	}
}

// TestNewFileSystemIsIndependent checks that the file systems before and after a crash do not
// affect each other.
func TestNewFileSystemIsIndependent(t *testing.T) {
	d := New(Options{})
	write := func(f *FS, with string) {
		if _, err := step(f, strings.Fields("write x at=0 n=600 with="+
			with), io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	write(d, "a")
	next := d.Crash(rand.New(rand.NewPCG(1, 1)), KeepAll)
	write(d, "b")
	if b, err := readAll(next, "x"); err != nil || runs(b) != "a*600" {
		t.Fatalf("new file system reads %s, %v after a write to the old one", runs(b), err)
	}
	write(next, "c")
	if b, err := readAll(d, "x"); err != nil || runs(b) != "b*600" {
		t.Fatalf("old file system reads %s, %v after a write to the new one", runs(b), err)
	}
}

func TestLockExcludes(t *testing.T) {
	d := New(Options{})
	l, err := d.Lock("LOCK")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Lock("/LOCK"); !errors.Is(err, syscall.EAGAIN) {
		t.Fatalf("second lock: %v, want EAGAIN", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Lock("LOCK"); err != nil {
		t.Fatalf("lock after unlock: %v", err)
	}
	if _, err := d.Crash(rand.New(rand.NewPCG(1, 1)), KeepAll).Lock("LOCK"); err != nil {
		t.Fatalf("lock after a crash: %v", err)
	}
}

// TestPebble runs Pebble on the disk, and checks that flushed data survives a crash that loses all
// unsynced data.
func TestPebble(t *testing.T) {
	d := New(Options{})
	open := func() *pebble.DB {
		db, err := pebble.Open("db", &pebble.Options{
			FS: d, DisableWAL: true, DisableAutomaticCompactions: true, Logger: quiet{},
		})
		if err != nil {
			t.Fatal(err)
		}
		return db
	}
	if err := d.MkdirAll("db", 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := step(d, []string{"syncdir", "/"}, io.Discard); err != nil {
		t.Fatal(err)
	}
	for round := range 5 {
		db := open()
		for i := range round {
			if _, c, err := db.Get(fmt.Appendf(nil, "flushed-%d", i)); err != nil {
				t.Fatalf("round %d: key %d: %v", round, i, err)
			} else if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			if _, _, err := db.Get(fmt.Appendf(nil, "lost-%d", i)); !errors.Is(err,
				pebble.ErrNotFound) {
				t.Fatalf("round %d: key %d was never flushed but exists: %v", round, i, err)
			}
		}
		if err := db.Set(fmt.Appendf(nil, "flushed-%d", round), nil, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if err := db.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := db.Set(fmt.Appendf(nil, "lost-%d", round), nil, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		old := db
		d = d.Crash(rand.New(rand.NewPCG(uint64(round), 1)), Loss{})
		if err := old.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

type quiet struct{}

func (quiet) Infof(string, ...any)           {}
func (quiet) Errorf(string, ...any)          {}
func (quiet) Fatalf(format string, a ...any) { panic(fmt.Sprintf(format, a...)) }
