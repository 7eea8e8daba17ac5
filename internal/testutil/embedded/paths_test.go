package embedded

import (
	"errors"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum"
)

// stop is one package on a request path of ARCHITECTURE.md, with the functions called in it.
type stop struct {
	pkg       string
	functions []string
}

// stopForm matches a stop, such as "api/etcd (begin, Finish)".
var stopForm = regexp.MustCompile(`([a-z/]+) \(([^()]+)\)`)

// pathsOf parses the indented lines of the section "Request paths" of ARCHITECTURE.md. A line with
// a deeper indentation continues the previous path.
func pathsOf(t *testing.T) map[string][]stop {
	text, err := os.ReadFile("../../../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "## Request paths")
	rest, _, _ = strings.Cut(rest, "\n## ")
	paths := make(map[string][]stop)
	name := ""
	for line := range strings.Lines(rest) {
		if !strings.HasPrefix(line, "    ") {
			continue
		}
		if line[4] != ' ' {
			name = strings.TrimSpace(line[4:min(len(line), 19)])
		}
		for _, m := range stopForm.FindAllStringSubmatch(line, -1) {
			paths[name] = append(paths[name], stop{m[1], strings.Split(m[2], ", ")})
		}
	}
	return paths
}

// trace returns the call stacks that allocated memory while f ran, outermost function first. It
// keeps only the frames of this module. The memory profile serves as a call tracer, because every
// function of interest allocates.
func trace(t *testing.T, f func() error) [][]string {
	t.Helper()
	before := allocated()
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 1
	if err := f(); err != nil {
		t.Fatal(err)
	}
	var out [][]string
	for stack, n := range allocated() {
		if n > before[stack] {
			out = append(out, functionsOf(stack))
		}
	}
	return out
}

// allocated returns the number of allocations so far, by stack.
func allocated() map[[32]uintptr]int64 {
	runtime.GC() // the profile is complete only after a garbage collection
	runtime.GC()
	var records []runtime.MemProfileRecord
	for n, ok := runtime.MemProfile(nil, true); !ok; {
		records = make([]runtime.MemProfileRecord, n+n/10+100)
		n, ok = runtime.MemProfile(records, true)
		records = records[:min(n, len(records))]
	}
	out := make(map[[32]uintptr]int64)
	for _, r := range records {
		out[r.Stack0] += r.AllocObjects
	}
	return out
}

// functionsOf returns the functions of this module on a stack.
func functionsOf(stack [32]uintptr) (names []string) {
	depth := slices.Index(stack[:], 0)
	if depth < 0 {
		depth = len(stack)
	}
	frames := runtime.CallersFrames(stack[:depth])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if name, ok := strings.CutPrefix(frame.Function, "github.com/kvorum/kvorum/"); ok {
			names = append(names, name)
		}
	}
	slices.Reverse(names)
	return names
}

// closure matches the suffix that the compiler appends to the name of a function literal.
var closure = regexp.MustCompile(`(\.func\d+|\.\d+)+$`)

// find returns the position on path of a frame's package, or -1 if the package is not on the path.
// It also returns the frame's function if the path names it.
func find(path []stop, frame string) (place int, function string) {
	frame = closure.ReplaceAllString(frame, "")
	frame = strings.NewReplacer("(*", "", ")", "", "internal/", "").Replace(frame)
	for place, s := range path {
		rest, ok := strings.CutPrefix(frame, s.pkg+".")
		if !ok {
			continue
		}
		for _, f := range s.functions {
			if rest == f || strings.HasSuffix(rest, "."+f) {
				return place, f
			}
		}
		return place, ""
	}
	return -1, ""
}

// TestPaths checks the request paths of ARCHITECTURE.md against a running member: every named
// function is called, calls go from left to right, and no package appears twice. For puts and reads
// the order applies to all functions. For the other paths it applies only to the named ones,
// because those paths include callbacks.
func TestPaths(t *testing.T) {
	if testing.Short() {
		t.Skip("the race detector changes the allocation profile")
	}
	paths := pathsOf(t)
	ctx, dir := bounded(t), t.TempDir()
	var m *kvorum.Member
	start := func() (err error) {
		if m, err = kvorum.Open(kvorum.Config{DataDir: dir}); err == nil {
			<-m.Ready()
		}
		return err
	}
	if err := start(); err != nil {
		t.Fatal(err)
	}
	// Use a transaction, because decoding a plain put does not allocate.
	put := func() error {
		for range 10 {
			if _, err := m.Client().Txn(ctx).If(clientv3.Compare(clientv3.Version("k"), ">", -1)).
				Then(clientv3.OpPut("k", "v")).Commit(); err != nil {
				return err
			}
		}
		return nil
	}
	for _, c := range []struct {
		name string
		all  bool // the order applies to all functions
		do   func() error
	}{
		{"put request", true, put},
		{"read request", true, func() error {
			for range 10 {
				if _, err := m.Client().Get(ctx, "k"); err != nil {
					return err
				}
			}
			return nil
		}},
		{"watch event", false, func() error {
			events := m.Client().Watch(ctx, "k", clientv3.WithCreatedNotify())
			<-events
			err := put()
			<-events
			return err
		}},
		{"add member", false, func() error {
			_, err := m.Client().MemberAddAsLearner(ctx, []string{"http://127.0.0.1:1"})
			return err
		}},
		{"restart", false, func() error { return errors.Join(m.Close(), start()) }},
	} {
		path := paths[c.name]
		if len(path) == 0 {
			t.Errorf("ARCHITECTURE.md has no path of %s", c.name)
		}
		for i, s := range path {
			if slices.ContainsFunc(path[:i], func(b stop) bool { return b.pkg == s.pkg }) {
				t.Errorf("%s enters %s twice", c.name, s.pkg)
			}
		}
		passed := make(map[string]bool)
		for _, stack := range trace(t, c.do) {
			last, before := -1, ""
			for _, frame := range stack {
				if strings.Contains(frame, ".observe") || strings.Contains(frame, "FS).") {
					break // callbacks for slow disks and files are not part of the path
				}
				place, function := find(path, frame)
				if place < 0 || function == "" && !c.all {
					continue
				}
				passed[path[place].pkg+"."+function] = true
				if place < last {
					t.Errorf("%s calls back into an earlier package: %s calls %s", c.name, before,
						frame)
				}
				last, before = place, frame
			}
		}
		for _, s := range path {
			for _, f := range s.functions {
				if !passed[s.pkg+"."+f] {
					t.Errorf("%s does not call %s.%s: correct ARCHITECTURE.md or the code", c.name,
						s.pkg, f)
				}
			}
		}
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}
