package host_test

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/witness"
)

var releaseName = flag.String("write-release", "", "write the fixture of the release of this name")

// releasesDir has one directory for each release; see docs/reference/versioning.md.
const releasesDir = "../testdata/releases"

// stateKinds are the kinds of state, by their directory in a fixture.
var stateKinds = map[string]func(string) host.State{
	"memory": func(string) host.State { return host.InMemory(&counter{}) },
	"disk":   onDisk,
}

// releasedGroup is the members a and b and their archive, in one directory on disk.
type releasedGroup struct {
	*group
	dir     string
	archive archive.Store
}

func newReleasedGroup(t *testing.T, root, kind string) *releasedGroup {
	g := &releasedGroup{group: newGroup(t), dir: filepath.Join(root, kind)}
	g.state = stateKinds[kind]
	var err error
	if g.archive, err = archive.OpenDirectory(filepath.Join(g.dir, "archive"), true); err != nil {
		t.Fatal(err)
	}
	return g
}

func (g *releasedGroup) start(name string, cfg host.Config) *host.Member {
	g.t.Helper()
	cfg = g.network.Config(name, cfg)
	cfg.FS, cfg.DataDir, cfg.State = vfs.Default, g.dir, g.state(name)
	cfg.Archive, cfg.Logger = &archive.Config{Store: g.archive}, g.logger(name)
	m, err := host.Open(cfg)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = m.Close() })
	g.members[name] = m
	return m
}

// openSession opens a session and stores its ID with the fixture.
func (g *releasedGroup) openSession() {
	g.t.Helper()
	opened, err := g.plain("a").OpenSession(within(g.t), nil)
	if err == nil {
		err = os.WriteFile(filepath.Join(g.dir, "session"), fmt.Append(nil, opened.Session), 0o600)
	}
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *releasedGroup) session() string {
	session, err := os.ReadFile(filepath.Join(g.dir, "session"))
	if errors.Is(err, os.ErrNotExist) {
		return "1" // 8451e20 numbered sessions from 1
	}
	return string(session)
}

// firstCall sends the first call of the first session, which adds 5 to a counter at 2.
func (g *releasedGroup) firstCall() {
	g.t.Helper()
	ctx := metadata.AppendToOutgoingContext(within(g.t), hostpb.SessionKey, g.session()+"/0/0")
	client, request := g.plain("a"), &hostpb.ProposeRequest{Command: []byte("5")}
	resp, err := client.Propose(ctx, request)
	// A busy machine can cause an election. The session makes the call safe to retry.
	for status.Code(err) == codes.Unavailable && wait.For(ctx, 50*time.Millisecond) {
		resp, err = client.Propose(ctx, request)
	}
	if got := string(resp.GetResult()); err != nil || got != "7" {
		g.t.Fatalf("the first call of the session returns %q, %v; want 7", got, err)
	}
}

// add proposes a number and waits until the archive has it.
func (g *releasedGroup) add(number string) {
	g.t.Helper()
	_, at, err := g.members["a"].ProposeIndexed(within(g.t), []byte(number))
	if err != nil {
		g.t.Fatal(err)
	}
	// Each member's Wait returns, but only the leader's returns at once.
	ctx, cancel := context.WithCancel(within(g.t))
	defer cancel()
	archived := make(chan error, len(g.members))
	for _, m := range g.members {
		go func() { archived <- m.Archive().Wait(ctx, at) }()
	}
	if err := <-archived; err != nil {
		g.t.Fatal(err)
	}
}

func (g *releasedGroup) want(n int) {
	g.t.Helper()
	restored := newGroup(g.t)
	state := g.state("restored")
	if _, err := host.Recall(within(g.t), g.archive, archive.Point{}, state); err != nil {
		g.t.Fatal(err)
	}
	restored.state = func(string) host.State { return state }
	restored.start("c", host.Config{Bootstrap: true})
	if a, b, c := g.read("a"), g.read("b"), restored.read("c"); a != n || b != n || c != n {
		g.t.Fatalf("the members have %d and %d, the archive has %d; want %d", a, b, c, n)
	}
}

// TestWriteRelease is part of "make release". It stores the directories of running members: one
// that bootstrapped the group and one that received a snapshot, with a session and a log tail.
func TestWriteRelease(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	root := t.TempDir()
	for kind := range stateKinds {
		g := newReleasedGroup(t, root, kind)
		g.start("a", host.Config{Bootstrap: true})
		g.add("2")
		g.openSession()
		g.firstCall()
		b := g.start("b", host.Config{Join: []string{"a:1"}})
		if err := b.WaitReady(within(t)); err != nil {
			t.Fatal(err)
		}
		g.add("10")
		g.want(17)
	}
	saveRelease(t, "host.zip", root)
}

// versionedCounter is a counter at application version 2.
type versionedCounter struct{ counter }

func (*versionedCounter) MaxVersion() uint64 { return 2 }

// newVersionedPair returns a group at application version 2, and the configuration of its members,
// which share a witness.
func newVersionedPair(t *testing.T, root, kind string) (*releasedGroup, host.Config) {
	g := newReleasedGroup(t, root, kind)
	g.state = func(name string) host.State {
		if kind == "memory" {
			return host.InMemory(&versionedCounter{})
		}
		d := onDisk(name).(*host.Disk)
		d.MaxVersion = 2
		return d
	}
	return g, host.Config{
		Witness: filepath.Join(g.dir, "witness"), WitnessProvider: witness.Provider{},
		TickInterval: 50 * time.Millisecond,
	}
}

// TestWriteReleasePair is part of "make release". It stores a pair with an application version
// and an engaged witness. Member b has missed the last command.
func TestWriteReleasePair(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	root := t.TempDir()
	for kind := range stateKinds {
		g, cfg := newVersionedPair(t, root, kind)
		first, second := cfg, cfg
		first.Bootstrap, second.Join = true, []string{"a:1"}
		g.start("a", first)
		g.add("2")
		b := g.start("b", second)
		g.awaitWitness("b", func(s host.WitnessStatus) bool {
			return s.State == "healthy" && !s.Engaged
		})
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		delete(g.members, "b")
		g.awaitWitness("a", func(s host.WitnessStatus) bool { return s.SingleCopy })
		g.add("10")
	}
	saveRelease(t, "host-pair.zip", root)
}

// TestReleasedPair starts member a, which has a quorum only with the record of its witness, and
// then member b.
func TestReleasedPair(t *testing.T) {
	t.Parallel()
	for _, release := range releasesExcept(t, "e8515da", "8451e20") {
		for kind := range stateKinds {
			t.Run(release+"/"+kind, func(t *testing.T) {
				t.Parallel()
				root := unzip(t, filepath.Join(releasesDir, release, "host-pair.zip"))
				g, cfg := newVersionedPair(t, root, kind)
				a := g.start("a", cfg)
				if n := g.read("a"); n != 12 || a.Version() != 2 {
					t.Fatalf("a has %d at version %d; want 12 at version 2", n, a.Version())
				}
				g.start("b", cfg)
				g.add("1")
				if n := g.read("b"); n != 13 {
					t.Fatalf("b has %d; want 13", n)
				}
			})
		}
	}
}

// newCallsGroup returns a group with a state of the given kind, which can also be "engine".
func newCallsGroup(t *testing.T, root, kind string) *releasedGroup {
	g := newReleasedGroup(t, root, kind)
	if kind == "engine" {
		g.state = func(string) host.State { return host.OnEngine(&counterEngine{}) }
	}
	return g
}

// sendCalls sends a call with named and unnamed commands, and a command with an idempotency key.
// They add 1111 to the counter the first time, and are retries afterward.
func (g *releasedGroup) sendCalls(round int) {
	g.t.Helper()
	ctx := metadata.AppendToOutgoingContext(within(g.t), hostpb.SessionKey,
		fmt.Sprintf("%s/%d/0", g.session(), round))
	resp, err := g.plain("a").Propose(ctx, &hostpb.ProposeRequest{Command: []byte("1 n=10 100")})
	if got, want := string(resp.GetResult()), fmt.Sprint(round*1111+111); got != want {
		g.t.Fatalf("call %d returns %q, %v; want %s", round, got, err, want)
	}
	ctx = host.WithIdempotencyKey(within(g.t), fmt.Sprint(round))
	got, err := g.members["a"].Propose(ctx, []byte("1000"))
	if want := fmt.Sprint(round*1111 + 1111); string(got) != want {
		g.t.Fatalf("key %d returns %q, %v; want %s", round, got, err, want)
	}
}

// TestWriteReleaseCalls is part of "make release". It stores cached results of every kind, both in
// a snapshot and in the log tail.
func TestWriteReleaseCalls(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	root := t.TempDir()
	for _, kind := range []string{"memory", "disk", "engine"} {
		g := newCallsGroup(t, root, kind)
		g.start("a", handler(proposeEach).config())
		g.add("0")
		g.openSession()
		g.sendCalls(0)
		if err := g.start("b", host.Config{Join: []string{"a:1"}}).WaitReady(within(t)); err != nil {
			t.Fatal(err)
		}
		g.sendCalls(1)
		g.add("0")
	}
	saveRelease(t, "host-calls.zip", root)
}

// TestReleasedCalls retries the calls that each release has applied, and sends a new one.
func TestReleasedCalls(t *testing.T) {
	t.Parallel()
	for _, release := range releasesExcept(t, "e8515da", "8451e20", "0.2.0") {
		for _, kind := range []string{"memory", "disk", "engine"} {
			t.Run(release+"/"+kind, func(t *testing.T) {
				t.Parallel()
				g := newCallsGroup(t, unzip(t, filepath.Join(releasesDir, release, "host-calls.zip")), kind)
				g.start("a", handler(proposeEach).config())
				g.start("b", host.Config{})
				g.add("0")
				for round := range 3 {
					g.sendCalls(round)
				}
				if a, b := g.read("a"), g.read("b"); a != 3333 || b != 3333 {
					t.Errorf("the members have %d and %d, want 3333", a, b)
				}
			})
		}
	}
}

// releasesExcept returns the names of all releases but the given ones.
func releasesExcept(t *testing.T, except ...string) (names []string) {
	releases, err := os.ReadDir(releasesDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		if !slices.Contains(except, release.Name()) {
			names = append(names, release.Name())
		}
	}
	return names
}

// saveRelease packs root into a file of the release that is being recorded.
func saveRelease(t *testing.T, name, root string) {
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	err := errors.Join(w.AddFS(os.DirFS(root)), w.Close())
	if err == nil {
		err = os.WriteFile(filepath.Join(releasesDir, *releaseName, name), packed.Bytes(), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestReleasedDirectories opens what each release stored, writes more, and opens it again.
func TestReleasedDirectories(t *testing.T) {
	t.Parallel()
	for _, release := range releasesExcept(t, "e8515da") { // it had no package host
		for kind := range stateKinds {
			t.Run(release+"/"+kind, func(t *testing.T) {
				t.Parallel()
				root := unzip(t, filepath.Join(releasesDir, release, "host.zip"))
				for restart := range 2 {
					g := newReleasedGroup(t, root, kind)
					a, b := g.start("a", host.Config{}), g.start("b", host.Config{})
					g.want(17 + restart)
					g.firstCall() // deduplicated
					g.add("1")
					g.want(18 + restart)
					if err := errors.Join(a.Close(), b.Close()); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	}
}

func unzip(t *testing.T, file string) string {
	t.Helper()
	r, err := zip.OpenReader(file)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	dir := t.TempDir()
	if err := os.CopyFS(dir, r); err != nil {
		t.Fatal(err)
	}
	return dir
}
