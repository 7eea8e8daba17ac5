package autopilot

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/lab/harness"
)

var (
	rounds = flag.Int("rounds", 3, "number of times that a member's files are damaged")
	seed   = flag.Uint64("seed", 1, "seed for the choice of members and faults")
	only   = flag.String("fault", "", "inject only the faults whose name contains this text")
)

// fault damages a member's files, and leaves the member running.
type fault struct {
	name    string
	outcome outcome
	inject  func(*member)
}

// outcome is what autopilot does about a fault.
type outcome int

const (
	replaced outcome = iota
	setAside         // the member is replaced, and keeps its old files
	repaired         // the member keeps its ID and its old files, and fetches a database
)

// stopped returns a fault that is injected between a kill and a restart.
func stopped(damage func(*member)) func(*member) {
	return func(m *member) {
		m.Cluster.Kill(m)
		damage(m)
		start(m)
	}
}

// onFiles returns a fault that damages the matching files of a stopped member.
func onFiles(damage func(*member, []string), pattern string) func(*member) {
	return stopped(func(m *member) { damage(m, glob(m, pattern)) })
}

var faults = []fault{
	{"empty the directory", replaced, stopped(wipe)},
	{"corrupt the tables while running", repaired, corruptLiveTables},
	{"restore a copy of the same member", setAside, restoreOwnCopy},
	{"corrupt the Raft log", setAside, stopped(func(m *member) { corrupt(m, logFiles(m)) })},
	{"corrupt the tables", repaired, onFiles(corrupt, "state/*/*.sst")},
	{"corrupt the manifest", repaired, onFiles(corrupt, "state/*/MANI*")},
	{"corrupt the identity", setAside, onFiles(corrupt, "IDENTITY")},
	{"delete the identity", setAside, onFiles(remove, "IDENTITY")},
	{"delete the database", setAside, onFiles(remove, "state")},
	{"delete the tables", repaired, onFiles(remove, "state/*/*.sst")},
	{"delete the Raft log", setAside, stopped(func(m *member) { remove(m, logFiles(m)) })},
	{"empty the directory while running", replaced, wipe},
	{"delete the Raft log while running", setAside, func(m *member) { remove(m, logFiles(m)) }},
	{"restore a copy of an earlier member", setAside, restoreEarlierCopy},
}

func glob(m *member, pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(m.Dir, pattern))
	if len(paths) == 0 {
		m.Cluster.T.Fatalf("member %s has no %s", m.Name, pattern)
	}
	return paths
}

// walDir returns the member's --wal-dir, or "".
func walDir(m *member) string {
	for _, flag := range m.Flags {
		if dir, ok := strings.CutPrefix(flag, "--wal-dir="); ok {
			return dir
		}
	}
	return ""
}

func logFiles(m *member) []string {
	paths, _ := filepath.Glob(filepath.Join(cmp.Or(walDir(m), m.Dir), "log", "[^.]*"))
	return paths
}

func remove(m *member, paths []string) {
	for _, path := range paths {
		// A running member may create a file in a directory that is being deleted.
		eventually(m.Cluster.T, func() error { return os.RemoveAll(path) })
	}
}

func wipe(m *member) { remove(m, append(logFiles(m), glob(m, "*")...)) }

// corrupt overwrites bytes near the start of each file, and then at intervals.
func corrupt(m *member, paths []string) {
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if os.IsNotExist(err) {
			continue // the running member has deleted it
		}
		must(m.Cluster.T, err)
		info, err := f.Stat()
		must(m.Cluster.T, err)
		for at := int64(20); at < min(info.Size(), 8<<20); at += 4096 {
			_, err := f.WriteAt([]byte("corrupt!"), at)
			must(m.Cluster.T, err)
		}
		must(m.Cluster.T, f.Close())
	}
}

// corruptLiveTables corrupts the tables, and makes the member read them. The filler exceeds the
// member's caches.
func corruptLiveTables(m *member) {
	t, conn := m.Cluster.T, connect(m)
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	fill := func(ctx context.Context) error {
		_, _ = random.Read(value)
		_, err := conn.Put(ctx, &pb.PutRequest{Key: []byte("filler"), Value: value})
		return err
	}
	for range 12 {
		eventually(t, func() error { return fill(t.Context()) })
	}
	database := glob(m, "state/db-*")[0] // the repaired one has another name
	eventually(t, func() error {
		if strings.Contains(m.Logged(), "found corruption on disk") {
			return nil
		}
		tables, _ := filepath.Glob(filepath.Join(database, "*.sst"))
		corrupt(m, tables)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := conn.HashKV(ctx, 0)
		if err == nil { // the blocks were cached, for example by writing key summaries
			err = fill(ctx)
		}
		return fmt.Errorf("member %s has not found the corruption (error: %w)", m.Name, err)
	})
}

func raiseCorrupt(m *member) {
	id, err := strconv.ParseUint(awaitHealthy(m.Cluster).idOf(m.Name), 16, 64)
	must(m.Cluster.T, err)
	_, err = connect(m.Cluster.Members...).Alarm(m.Cluster.T.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: id,
	})
	must(m.Cluster.T, err)
}

// withOldCopy copies the member's files, calls meanwhile, and then restores the copy.
func withOldCopy(m *member, meanwhile func()) {
	t, dirs := m.Cluster.T, []string{m.Dir}
	if walDir(m) != "" {
		dirs = append(dirs, walDir(m))
	}
	m.Cluster.Kill(m)
	for _, dir := range dirs {
		must(t, os.CopyFS(dir+".copy", os.DirFS(dir)))
	}
	meanwhile()
	m.Cluster.Kill(m)
	for _, dir := range dirs {
		must(t, os.RemoveAll(dir))
		must(t, os.Rename(dir+".copy", dir))
	}
	start(m)
}

func restoreOwnCopy(m *member) {
	withOldCopy(m, func() {
		for range 2 { // the cluster then knows of a later boot than the copy will have
			m.Cluster.Kill(m)
			start(m)
			awaitHealthy(m.Cluster)
		}
	})
}

func restoreEarlierCopy(m *member) {
	old := awaitHealthy(m.Cluster).idOf(m.Name)
	withOldCopy(m, func() {
		wipe(m)
		start(m)
		awaitReplaced(m, old)
	})
}

// TestRepairsUnderLoad damages one random member per round, with TLS and authentication. The first
// rounds inject each fault once. One member has a --wal-dir.
func TestRepairsUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.ServerTLS, "--autopilot-replace-interval=100ms",
		"--bcrypt-cost=4")
	last := c.Members[2]
	last.Flags = append(last.Flags, "--wal-dir="+last.Dir+"-wal")
	startAll(c)
	c.EnableAuth("root")
	load, random := startLoad(c), rand.New(rand.NewPCG(*seed, 0))
	faults := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return !strings.Contains(f.name, *only)
	})
	var kept []string
	replacements := 0
	for round := range *rounds {
		must(t, load.Await(c.Ctx, patience, 5*writers))
		m, f := c.Members[random.IntN(len(c.Members))], faults[random.IntN(len(faults))]
		if round < len(faults) {
			f = faults[round]
		}
		t.Logf("round %d: %s on %s", round+1, f.name, m.Name)
		old := awaitHealthy(c).idOf(m.Name)
		for _, each := range c.Members {
			each.MarkLog()
		}
		if strings.HasPrefix(f.name, "restore a copy") { // it replaces the whole directory
			kept = nil
		}
		if f.inject(m); f.outcome == repaired {
			m.AwaitLog("repaired the database")
			if id := awaitHealthy(c).idOf(m.Name); id != old {
				t.Fatalf("member %s was replaced by %s", old, id)
			}
			remove(m, glob(m, "state/corrupt-db-*"))
			continue
		}
		replacements++
		began := time.Now()
		v := awaitReplaced(m, old)
		for _, a := range slices.Backward(v.Autopilot.Actions) {
			if a.Action == "replace" {
				t.Logf("  repaired in %v: %.150s", time.Since(began).Round(100*time.Millisecond),
					strings.ReplaceAll(a.Reason, c.Dir, ""))
				break
			}
		}
		for _, each := range c.Members {
			each.AwaitLog("(" + v.idOf(m.Name) + ") has replaced member")
		}
		if f.outcome == setAside {
			kept = append(kept, glob(m, ".autopilot/"+v.idOf(m.Name)+"/*")...)
		}
		for _, path := range kept {
			_, err := os.Stat(path) // no repair deletes them
			must(t, err)
		}
		if replacements%4 == 0 { // delete them as an operator would, before they reach their limit
			for _, each := range c.Members {
				remove(each, []string{each.Dir + "/.autopilot"})
			}
			kept = nil
		}
	}
	must(t, load.Await(c.Ctx, patience, 5*writers))
	must(t, load.Verify("load/", c.Members...))
	for _, m := range c.Members {
		if n := actions(m, "replace"); n < replacements {
			t.Errorf("member %s counts %d of %d replacements", m.Name, n, replacements)
		}
	}
}

// TestCorruptAlarmWaitsForOperator checks that a member with readable data stays until an operator
// has moved its directory away.
func TestCorruptAlarmWaitsForOperator(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.Plaintext)
	startAll(c)
	m := c.Members[2]
	old := awaitHealthy(c).idOf(m.Name)
	raiseCorrupt(m)
	m.AwaitLog("the majority may be the one that is wrong")
	if n := actions(c.Members[0], "replace"); n != 0 {
		t.Fatalf("%d replacements without an operator", n)
	}
	m.Cluster.Kill(m)
	must(t, os.Rename(m.Dir, m.Dir+".failed"))
	start(m)
	awaitReplaced(m, old)
}

// TestTwoOfThreeWiped wipes two members while the third is down. They must neither bootstrap a
// new cluster nor be replaced, and the cluster must resume once one directory is restored.
func TestTwoOfThreeWiped(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.Plaintext)
	startAll(c)
	a, b, survivor := c.Members[0], c.Members[1], c.Members[2]
	load := startLoad(c)
	must(t, load.Await(c.Ctx, patience, 5*writers))
	load.Stop()
	// A kill can lose the commit index. After a graceful restart, the survivor has a durable record
	// that the others have started, and so reports that it cannot replace them.
	awaitHealthy(c)
	eventually(t, func() error {
		_, err := connect(survivor).MemberList(t.Context(), true)
		return err
	})
	c.Stop(survivor)
	start(survivor)
	before := awaitHealthy(c)
	c.Kill(a, b, survivor)
	for _, m := range c.Members {
		m.MarkLog()
	}
	must(t, os.Rename(a.Dir, a.Dir+".saved"))
	wipe(b)
	for _, m := range []*member{a, b} {
		start(m)
	}
	for _, m := range []*member{a, b} {
		m.AwaitLog("may hold the data of an existing one")
	}
	start(survivor)
	for _, m := range c.Members {
		m.AwaitLog("Autopilot never forces a new cluster")
	}
	eventually(t, func() error {
		status, err := connect(survivor).Status(t.Context())
		if warning := memberspb.WarningOf(status); err == nil &&
			!strings.Contains(warning, "autopilot is not replacing member b") {
			return fmt.Errorf("the status has the warning %q", warning)
		}
		return err
	})
	for _, m := range []*member{a, b} {
		if _, err := os.Stat(filepath.Join(m.Dir, "IDENTITY")); !os.IsNotExist(err) {
			t.Errorf("member %s has initialized its directory (%v)", m.Name, err)
		}
	}
	if n := actions(survivor, "replace"); n != 0 {
		t.Errorf("%d replacements without a quorum", n)
	}
	c.Kill(a)
	must(t, os.RemoveAll(a.Dir))
	must(t, os.Rename(a.Dir+".saved", a.Dir))
	start(a)
	if after := awaitReplaced(b, before.idOf(b.Name)); after.idOf(a.Name) != before.idOf(a.Name) {
		t.Errorf("the restored member was replaced: %+v", after.Members)
	}
	must(t, load.Verify("load/", c.Members...))
}

// TestTwoOfThreeWipedWhileRunning checks that running members whose files are deleted at the same
// time are not replaced.
func TestTwoOfThreeWipedWhileRunning(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.Plaintext)
	startAll(c)
	wiped := c.Members[:2]
	for _, m := range wiped {
		must(t, os.Rename(m.Dir, m.Dir+".deleted")) // unlike wipe, this takes no time
	}
	for _, m := range wiped {
		m.AwaitLog("kvorum recover")
	}
	if n := actions(c.Members[2], "replace"); n != 0 {
		t.Errorf("%d replacements without a healthy quorum", n)
	}
}

// TestMistakesReplaceNothing starts a member in ways that resemble lost data.
func TestMistakesReplaceNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.Plaintext)
	startAll(c)
	a, b := c.Members[0], c.Members[1]
	// Clearing an alarm takes two reviews, which leaves a enough time to record its location.
	eventually(t, func() error {
		_, err := connect(a).Alarm(t.Context(), &pb.AlarmRequest{
			Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE,
		})
		return err
	})
	a.AwaitLog("cleared the NOSPACE alarm")
	before := awaitHealthy(c)

	twin := c.NewMember()
	twin.Name, twin.Initial, twin.StopWithStdin = a.Name, a.Initial, true
	start(twin)
	if twin.AwaitExit() != 2 || !strings.Contains(twin.Logged(), "another process is running") {
		t.Errorf("a second process with the same name logged:\n%s", twin.Logged())
	}

	c.Kill(a)
	start(a, "--data-dir="+a.Dir+"-typo")
	a.AwaitLog("start it with --data-dir")
	b.AwaitLog("start it with --data-dir")
	c.Kill(a)
	start(a)
	if after := awaitHealthy(c); after.idOf(a.Name) != before.idOf(a.Name) ||
		actions(b, "replace") != 0 {
		t.Fatalf("a member was replaced: %+v", after.Autopilot.Actions)
	}

	id, err := strconv.ParseUint(before.idOf(a.Name), 16, 64)
	must(t, err)
	c.Kill(a)
	eventually(t, func() error {
		_, err := connect(b).MemberRemove(t.Context(), id)
		return err
	})
	corrupt(a, glob(a, "IDENTITY"))
	start(a)
	if a.AwaitExit() != 2 || !strings.Contains(a.Logged(), "has no member at") {
		t.Errorf("a removed member logged:\n%s", a.Logged())
	}
}

// TestSingleMember checks that the only member keeps its corrupt files. Once the cluster has grown,
// the same command on an empty directory must not bootstrap a second cluster.
func TestSingleMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, harness.Plaintext)
	all, first := c.Members, c.Members[0]
	for _, m := range all {
		m.Initial = nil
	}
	c.Members = all[:1]
	startAll(c)
	c.Kill(first)
	identity, err := os.ReadFile(glob(first, "IDENTITY")[0])
	must(t, err)
	corrupt(first, glob(first, "IDENTITY"))
	start(first)
	if first.AwaitExit() == 0 || !strings.Contains(first.Logged(), "its files are unchanged") {
		t.Fatalf("a corrupt single member logged:\n%s", first.Logged())
	}
	must(t, os.WriteFile(glob(first, "IDENTITY")[0], identity, 0o600))
	startAll(c)
	for _, m := range all[1:] {
		c.Members = all[:len(c.Members)+1]
		start(m, "--join="+first.PeerURL())
		awaitHealthy(c)
	}
	old := awaitHealthy(c).idOf(first.Name)
	stopped(wipe)(first)
	awaitReplaced(first, old)
}
