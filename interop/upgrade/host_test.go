package upgrade

import (
	"context"
	"errors"
	"flag"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/interop/programs"
)

var testHost = flag.Bool("host", false, "also test package host, which compiles it in each release")

// hostReleases maps the releases that have package host to their commits.
var hostReleases = map[string]string{"8451e20": "8451e20", "0.2.0": "93d1fead"}

const (
	counterDir  = "interop/upgrade/testdata/counter"
	programsDir = "internal/testutil/releasedprograms"
)

// TestHost runs the released programs with the releases that they were written for. It then
// upgrades a group from each release, and checks that the group's history is protected afterward.
func TestHost(t *testing.T) {
	if !*testHost {
		t.Skip("only with -host; see make test-upgrade-host")
	}
	repo, err := programs.FindRepo()
	must(t, err)
	now := filepath.Join(t.TempDir(), "counter")
	runIn(t, filepath.Join(repo, counterDir), "go", "build", "-o", now, ".")
	for name, commit := range hostReleases {
		t.Run(name, func(t *testing.T) {
			source := extractRelease(t, repo, name)
			old := filepath.Join(source, "counter", "counter")
			for from, to := range map[string]string{counterDir: "counter", programsDir: "programs"} {
				must(t, os.CopyFS(filepath.Join(source, to), os.DirFS(filepath.Join(repo, from))))
			}
			t.Log(runIn(t, filepath.Join(source, "programs"), "go", "test", "-v", "-vet=off",
				"helpers_test.go", "release"+commit+"_test.go"))
			runIn(t, filepath.Dir(old), "go", "build", "-o", old, ".")

			g := newHostGroup(t)
			for i := range g.addresses {
				g.start(i, old)
			}
			g.upgrade(now)
			g.expectProtection(now)
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// hostGroup runs three members of the counter program.
type hostGroup struct {
	t         *testing.T
	dir       string
	addresses []string
	processes [3]*exec.Cmd
}

func newHostGroup(t *testing.T) *hostGroup {
	addresses, err := procs.FreePorts(3)
	must(t, err)
	g := &hostGroup{t: t, dir: t.TempDir(), addresses: addresses}
	t.Cleanup(func() {
		for _, cmd := range g.processes {
			if cmd != nil {
				_, _ = cmd.Process.Kill(), cmd.Wait()
			}
		}
	})
	return g
}

func (g *hostGroup) dataDir(i int) string { return filepath.Join(g.dir, strconv.Itoa(i)) }

func (g *hostGroup) start(i int, program string) {
	entry := "--raft_bootstrap"
	if i > 0 {
		entry = "--join=" + g.addresses[0]
	}
	cmd := exec.Command(program, "--raft_id", strconv.Itoa(i), "--address", g.addresses[i],
		"--raft_data_dir", g.dir, entry)
	cmd.Stderr, cmd.SysProcAttr = g.t.Output(), procs.WithParent()
	must(g.t, cmd.Start())
	g.processes[i] = cmd
	g.await("member "+strconv.Itoa(i)+" serves metrics", func() bool { return g.metrics(i) != "" })
}

func (g *hostGroup) stop(members ...int) {
	for _, i := range members {
		cmd := g.processes[i]
		must(g.t, errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()))
	}
}

// metrics returns the metrics of a member, or "" if it does not respond.
func (g *hostGroup) metrics(i int) string {
	resp, err := (&http.Client{Timeout: phaseMax}).Get("http://" + g.addresses[i] + "/metrics")
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the caller polls
	return string(text)
}

func (g *hostGroup) await(what string, done func() bool) {
	g.t.Helper()
	timeout, tick := time.After(phaseMax), time.Tick(50*time.Millisecond)
	for !done() {
		select {
		case <-tick:
		case <-timeout:
			g.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (g *hostGroup) dial(addresses ...string) *hostclient.Client {
	c, err := hostclient.Dial(strings.Join(addresses, ","))
	must(g.t, err)
	g.t.Cleanup(func() { _ = c.Close() })
	return c
}

// increment returns the new count.
func (g *hostGroup) increment(c *hostclient.Client) (int64, error) {
	ctx, cancel := context.WithTimeout(g.t.Context(), phaseMax)
	defer cancel()
	result, err := c.Propose(ctx, nil)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(result), 10, 64)
}

// upgrade restarts one member at a time with program, while a client counts without gaps.
func (g *hostGroup) upgrade(program string) {
	c := g.dial(g.addresses...)
	g.await("the group has three voters", func() bool {
		resp, _ := hostpb.NewHostClient(c).Members(g.t.Context(), &hostpb.MembersRequest{})
		return len(slices.DeleteFunc(resp.GetMembers(), (*hostpb.Member).GetLearner)) == 3
	})
	var count atomic.Int64
	var stopping atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stopping.Store(true)
	writer.Go(func() {
		for !stopping.Load() {
			if n, err := g.increment(c); err != nil || n != count.Add(1) {
				g.t.Errorf("the count is %d, %v; want %d", n, err, count.Load())
				return
			}
		}
	})
	awaitWrites := func() {
		want := count.Load() + acksBetween
		g.await("writes succeed", func() bool { return count.Load() >= want || g.t.Failed() })
	}
	for i := range g.processes {
		awaitWrites()
		g.stop(i)
		g.start(i, program)
	}
	for i := range g.processes {
		g.await("the feature level is 2", func() bool {
			return strings.Contains(g.metrics(i), "\nkvorum_host_feature_level 2")
		})
	}
	awaitWrites()
}

// expectProtection reverts the disk of member 0, which then accepts other writes with member 1.
// Member 2 must report the conflict and keep its data.
func (g *hostGroup) expectProtection(program string) {
	t, copies := g.t, g.t.TempDir()
	g.stop(0, 1, 2)
	must(t, os.CopyFS(copies, os.DirFS(g.dir)))
	write := func(commands int, members ...int) (count int64) {
		var addresses []string
		for _, i := range members {
			g.start(i, program)
			addresses = append(addresses, g.addresses[i])
		}
		for c := g.dial(addresses...); commands > 0; commands-- {
			n, err := g.increment(c)
			must(t, err)
			count = n
		}
		return count
	}
	acknowledged := write(5, 0, 2)
	g.stop(2, 0)
	must(t, errors.Join(os.RemoveAll(g.dataDir(0)), os.Rename(filepath.Join(copies, "0"),
		g.dataDir(0))))
	write(20, 0, 1)
	g.start(2, program)
	g.await("member 2 reports a conflict", func() bool {
		text := g.metrics(2)
		return strings.Contains(text, "\nkvorum_host_history_conflicts ") &&
			!strings.Contains(text, "\nkvorum_host_history_conflicts 0")
	})
	g.stop(2, 1, 0)
	if got := g.storedCount(2); got > acknowledged || got <= acknowledged-5 {
		// As a follower, it may have stopped before it applied the last writes.
		t.Errorf("member 2 had the count %d, and now has %d", acknowledged, got)
	}
}

func (g *hostGroup) storedCount(i int) (count int64) {
	_, err := host.Inspect(g.dataDir(i), func(_, value []byte) (err error) {
		count, err = strconv.ParseInt(string(value), 10, 64)
		return err
	})
	must(g.t, err)
	return count
}
