package faults

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/runner"
)

// serverVariable makes the test binary act as a server.
const serverVariable = "KVORUM_LAB_TEST_SERVER"

// endsAtOnce is the value of serverVariable for a server that fails to start.
const endsAtOnce = "ends"

func TestMain(m *testing.M) {
	if os.Getenv(serverVariable) != "" {
		os.Exit(serve())
	}
	os.Exit(m.Run())
}

// serve writes its name to a file and then sends it to each client.
func serve() int {
	if os.Getenv(serverVariable) == endsAtOnce {
		return 1
	}
	flags := map[string]string{}
	for _, arg := range os.Args[1:] {
		name, value, _ := strings.Cut(arg, "=")
		flags[name] = value
	}
	l, err := net.Listen("tcp", strings.TrimPrefix(flags["--listen-client-urls"], "http://"))
	if err = errors.Join(err, os.MkdirAll(flags["--data-dir"], 0o700)); err != nil {
		fmt.Println(err)
		return 1
	}
	fmt.Println("ready to serve client requests")
	for {
		conn, err := l.Accept()
		if err != nil {
			return 1
		}
		path := filepath.Join(flags["--data-dir"], "name")
		if err := os.WriteFile(path, []byte(flags["--name"]), 0o600); err != nil {
			fmt.Println("cannot write:", err)
			return 1
		}
		fmt.Fprint(conn, flags["--name"])
		conn.Close()
	}
}

func startTwo(t *testing.T, power bool) *Lab {
	t.Helper()
	return startSome(t, 2, power)
}

func startSome(t *testing.T, size int, power bool) *Lab {
	t.Helper()
	t.Setenv(serverVariable, "yes")
	t.Setenv("TMPDIR", t.TempDir())
	l, err := Start(t.Context(), Config{
		Program: []string{os.Args[0]}, Size: size, Seed: 1,
		Power: power,
	})
	if err != nil {
		t.Fatal(err)
	}
	l.readyTimeout = time.Hour // the test times out first
	return l
}

// queryName makes one attempt to get a member's name.
func queryName(t *testing.T, l *Lab, member int) string {
	t.Helper()
	conn, err := net.Dial("tcp", l.Endpoints()[member])
	if err != nil {
		return ""
	}
	defer conn.Close()
	text, _ := io.ReadAll(conn) // the member may be down
	return string(text)
}

// awaitName queries a running member until it returns its name.
func awaitName(t *testing.T, l *Lab, member int) {
	t.Helper()
	m := l.cluster.Members[member]
	for got := ""; got != m.Name; {
		if got = queryName(t, l, member); got != m.Name && (got != "" || !m.Running()) {
			t.Fatalf("%s returned %q; its last log line is: %s", m.Name, got, m.LastLine())
		}
	}
}

// TestSingleMemberHasNoNetworkFaults prevents reports of faults that have no effect.
func TestSingleMemberHasNoNetworkFaults(t *testing.T) {
	l := startSome(t, 1, false)
	defer l.Close()
	awaitName(t, l, 0)
	if err := l.Can("cut"); err == nil {
		t.Error("the only member can be partitioned")
	}
}

// TestMembersFailAndComeBack kills one member and fills another's disk.
func TestMembersFailAndComeBack(t *testing.T) {
	l := startTwo(t, false)
	defer l.Close()
	act := func(action, member string) string {
		t.Helper()
		seen, err := l.Act(action, []string{member})
		if err != nil {
			t.Fatal(err)
		}
		return seen
	}
	awaitName(t, l, 0)
	awaitName(t, l, 1)
	act("kill", "m2")
	awaitName(t, l, 0)
	if got := queryName(t, l, 1); got != "" {
		t.Errorf("m2 was killed, but returned %q", got)
	}
	act("start", "m2")
	awaitName(t, l, 1)
	if err := l.Can("full-disk"); err != nil {
		t.Skipf("SKIPPED: the disk: %v", err)
	}
	act("full-disk", "m1")
	for l.cluster.Members[0].Running() { // until a request has reached it
		if got := queryName(t, l, 0); got != "" {
			t.Fatalf("m1 wrote %q to a full disk", got)
		}
	}
	if seen := act("mend", "m1"); !strings.Contains(seen, "m1 exited on its own: cannot write") {
		t.Errorf("seen: %q", seen)
	}
	awaitName(t, l, 0) // its disk has space again
}

// TestNothingIsLeft checks the cleanup of a closed lab and of one whose process was killed.
func TestNothingIsLeft(t *testing.T) {
	l := startTwo(t, false)
	if _, err := l.Act("fire", nil); err == nil {
		t.Error("an unknown action succeeded")
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(l.Dir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s still exists: %v", l.Dir(), err)
	}
	stale := filepath.Join(os.TempDir(), dirPrefix+"stale")
	if err := errors.Join(os.Mkdir(stale, 0o700),
		os.WriteFile(filepath.Join(stale, lockFile), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if removed, err := RemoveStale(); err != nil || !slices.Equal(removed, []string{stale}) {
		t.Errorf("removed %q, %v", removed, err)
	}
}

// stuck is a disk that cannot be unmounted.
type stuck struct{ storage }

var errStuck = errors.New("busy")

func (stuck) Break(string) {}
func (stuck) Keep() error  { return errStuck }

// fullDisk is a disk that is really out of space.
type fullDisk struct{ storage }

func (fullDisk) Full() bool { return true }

// TestAFullDiskIsNoFaultOfTheMember checks that a failed start on a full disk is reported as
// runner.ErrLabFull.
func TestAFullDiskIsNoFaultOfTheMember(t *testing.T) {
	l := startTwo(t, false)
	defer l.Close()
	if err := l.cluster.Members[0].Kill(); err != nil {
		t.Fatal(err)
	}
	t.Setenv(serverVariable, endsAtOnce)
	if err := l.startMember(0); err != nil {
		t.Fatal(err)
	}
	if err := l.ready([]int{0}); !errors.Is(err, runner.ErrExited) {
		t.Errorf("a member that exited: %v", err)
	}
	disks := l.disks
	l.disks = []storage{fullDisk{}, fullDisk{}}
	err := l.ready([]int{0})
	l.disks = disks
	if !errors.Is(err, runner.ErrLabFull) || errors.Is(err, runner.ErrExited) ||
		!strings.Contains(err.Error(), "m1") {
		t.Errorf("a member with a full disk: %v", err)
	}
}

// poweredOff is a disk whose power is restored on the third attempt.
type poweredOff struct {
	storage
	tries int
}

func (*poweredOff) Break(string) {}
func (*poweredOff) Cut() error   { return nil }
func (d *poweredOff) Restore() error {
	if d.tries++; d.tries < 3 {
		return errStuck
	}
	return nil
}

// TestNoStartWithoutDisk checks that a member is not started before its disk is back, because it
// would start with an empty data directory.
func TestNoStartWithoutDisk(t *testing.T) {
	l := startTwo(t, false)
	defer l.Close()
	disks, missing := l.disks, l.missing[ofPower]
	defer func() { l.disks, l.missing[ofPower] = disks, missing }()
	l.disks, l.missing[ofPower] = []storage{&poweredOff{}, &poweredOff{}}, nil
	for _, action := range []string{"power", "start"} {
		if _, err := l.Act(action, []string{"m1"}); !errors.Is(err, errStuck) ||
			l.cluster.Members[0].Running() {
			t.Errorf("%s: %v, and m1 runs: %v", action, err, l.cluster.Members[0].Running())
		}
	}
	if _, err := l.Act("start", []string{"m1"}); err != nil {
		t.Error(err)
	}
}

// TestUnexpectedExitsAreReported checks that Ended includes the member's last log line.
func TestUnexpectedExitsAreReported(t *testing.T) {
	l := startTwo(t, false)
	defer l.Close()
	if err := l.Ended(); err != nil {
		t.Error(err)
	}
	m := l.cluster.Members[1]
	if err := m.Signal(os.Kill); err != nil {
		t.Fatal(err)
	}
	<-m.Done()
	if err := l.Ended(); err == nil || !strings.Contains(err.Error(),
		"m2 exited on its own: ready") {
		t.Errorf("after m2 exited: %v", err)
	}
}

// noNetwork is a network whose faults have no effect.
type noNetwork struct{ network }

func (noNetwork) Break(int, string)                  {}
func (noNetwork) Within(_ int, f func() error) error { return f() }

// TestNoFaultHidesACrash checks that a member that crashed before a fault, or during a network
// fault, is reported and restarted.
func TestNoFaultHidesACrash(t *testing.T) {
	l := startTwo(t, false)
	defer l.Close()
	m := l.cluster.Members[1]
	crash := func() {
		t.Helper()
		if err := m.Signal(os.Kill); err != nil {
			t.Fatal(err)
		}
		<-m.Done()
	}
	act := func(action string) {
		t.Helper()
		if _, err := l.Act(action, []string{"m2"}); err != nil {
			t.Errorf("%s: %v", action, err)
		}
	}
	expectReported := func(fault string) {
		t.Helper()
		if err := l.Ended(); err == nil || strings.Count(err.Error(), "m2 exited on its own") != 1 {
			t.Errorf("crash around %s: %v", fault, err)
		}
		if err := l.Ended(); err != nil {
			t.Errorf("the crash was reported twice: %v", err)
		}
	}
	for fault, undo := range map[string]string{"kill": "start", "pause": "resume"} {
		crash()
		act(fault)
		act(undo)
		expectReported(fault)
	}
	if l.network == nil { // Act needs a network to call
		l.network = noNetwork{}
		defer func() { l.network = nil }()
	}
	missing := l.missing[ofNetwork]
	defer func() { l.missing[ofNetwork] = missing }()
	l.missing[ofNetwork] = nil
	act("delay")
	crash()
	act("mend")
	expectReported("delay")
}

// TestKeep checks that each member's data stays in its directory and is not removed by another run,
// even if a disk could not be unmounted.
func TestKeep(t *testing.T) {
	for _, power := range []bool{false, true} {
		l := startTwo(t, power)
		awaitName(t, l, 0)
		l.disks = append(l.disks, stuck{})
		if err := l.Keep(); !errors.Is(err, errStuck) {
			t.Error(err)
		}
		if removed, err := RemoveStale(); err != nil || len(removed) > 0 {
			t.Errorf("removed %q, %v", removed, err)
		}
		name, err := os.ReadFile(filepath.Join(l.Dir(), "m1.data", "name"))
		if string(name) != "m1" {
			t.Errorf("m1 wrote %q, %v", name, err)
		}
		if err := cmp.Or(l.Can("full-disk"), l.Can("power")); power && err != nil {
			t.Skipf("SKIPPED: the disk: %v", err)
		} else if err := l.Can("full-disk"); err != nil {
			continue // the next iteration reports the reason
		}
		if below, _ := filepath.Glob(filepath.Join(l.Dir(), "*.below*")); len(below) > 0 {
			t.Errorf("left: %q", below)
		}
	}
}
