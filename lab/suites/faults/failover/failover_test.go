//go:build unix

package failover

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	cycles = flag.Int("cycles", withoutClocks, "number of leader failures")
	seed   = flag.Uint64("seed", 1, "random seed for the order of faults")
	clocks = flag.Bool("clocks", false, "also stop and shift clocks (linux/amd64 only)")
	bounds = flag.Bool("bounds", false, "fail if a failover exceeds its time limit; use on an idle machine")
)

const (
	ttl = 2 * time.Second
	// These signals are handled by testdata/clock.
	clockStands = syscall.SIGUSR1
	clockAhead  = syscall.SIGUSR2
	clockBack   = syscall.Signal(40)
	clockGoesOn = syscall.Signal(41)
	// stepMax is the timeout for every wait.
	stepMax = time.Minute
)

// disruptions lists the ways to disrupt a leader. The last two stop its clock and move it forward
// by an hour.
var disruptions = []string{
	"terminated", "killed", "frozen", "partitioned", "clock stopped", "clock ahead",
}

// withoutClocks is the number of leading entries in disruptions that do not involve a clock.
const withoutClocks = 4

// unaware lists the faults that the old leader cannot detect, so its worker overlaps with the new
// leader's.
var unaware = []string{"frozen", "clock stopped"}

func TestOnlyOneLeads(t *testing.T) {
	b, kvorum := harness.Builder(t), harness.Program(t, "kvorum")
	dir, elector, possible := t.TempDir(), kvorum, disruptions[:withoutClocks]
	if *clocks && runtime.GOOS+"/"+runtime.GOARCH != "linux/amd64" {
		t.Log("SKIPPED: clock faults are only supported on linux/amd64")
		*clocks = false
	}
	if *clocks {
		elector, possible = buildWithClock(t, b.Repo, dir), disruptions
	}
	store := harness.StartCluster(t, harness.Config{Size: 1})

	var all []*instance
	for _, id := range []string{"a", "b", "c"} {
		i := newInstance(t, elector, dir, id, store.Addresses()[0])
		i.start(t)
		t.Cleanup(func() { _ = i.Kill() })
		all = append(all, i)
	}
	doing := ""
	defer func() {
		if !t.Failed() {
			return
		}
		for _, i := range all {
			t.Logf("%s: %s", i.Name, i.LogTail())
		}
		t.Logf("%s; reproduce with -seed=%d", doing, *seed)
	}()
	leader, token := waitForLeader(t, all, 0)
	rng := rand.New(rand.NewPCG(*seed, 0))
	took := make(map[string][]time.Duration)
	mayOverlap := make(map[int]bool) // tokens of leaders allowed to overlap with their predecessor
	var order []int
	for n := range *cycles {
		if n%len(possible) == 0 { // run each fault once before repeating any
			order = rng.Perm(len(possible))
		}
		how := possible[order[n%len(possible)]]
		doing = fmt.Sprintf("cycle %d, leader %s, fault %s", n+1, leader.Name, how)
		if *clocks { // the electors must not depend on the wall clock
			must(t, all[rng.IntN(len(all))].Signal(clockBack))
		}
		worker := 0 // the worker may still be starting
		if slices.Contains(unaware, how) || rng.IntN(2) == 0 {
			worker = waitForWork(t, dir, token)
		}
		began := time.Now()
		resume := leader.disrupt(t, how, token, worker)
		others := slices.DeleteFunc(slices.Clone(all), func(i *instance) bool {
			return i == leader
		})
		next, higher := waitForLeader(t, others, token)
		took[how] = append(took[how], time.Since(began))
		resume()
		mayOverlap[int(higher)] = slices.Contains(unaware, how)
		checkJournal(t, dir, mayOverlap)
		if t.Failed() {
			return
		}
		leader, token = next, higher
	}
	waitForWork(t, dir, token)
	report(t, took)
}

var must = harness.Must

// waitForLeader waits until one of the instances is the leader with a higher token.
func waitForLeader(t *testing.T, all []*instance, token int64) (next *instance, higher int64) {
	t.Helper()
	until(t, fmt.Sprintf("no leader with a token above %d", token), func(ctx context.Context) bool {
		for _, i := range all {
			if now, leads, err := i.state(ctx); err == nil && leads && now > token {
				next, higher = i, now
			}
		}
		return next != nil
	})
	return next, higher
}

// line is one journal entry.
type line struct {
	what       string
	token, pid int
}

func journal(t *testing.T, dir string) (lines []line) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, journalFile))
	if !errors.Is(err, os.ErrNotExist) { // no worker has started yet
		must(t, err)
	}
	for text := range strings.Lines(string(text)) {
		var l line
		if n, err := fmt.Sscan(text, &l.what, &l.token, &l.pid); n == 3 && err == nil {
			lines = append(lines, l)
		}
	}
	return lines
}

// waitForWork waits until the worker with this token has done some work, and returns its PID.
func waitForWork(t *testing.T, dir string, token int64) (worker int) {
	t.Helper()
	until(t, fmt.Sprintf("no work by the leader with token %d", token),
		func(context.Context) bool {
			for _, l := range journal(t, dir) {
				if l.what == "did" && int64(l.token) == token {
					worker = l.pid
				}
			}
			return worker != 0
		})
	return worker
}

// checkJournal checks that no old leader did work after a newer one, and that workers overlapped
// only when the old leader could not detect its fault.
func checkJournal(t *testing.T, dir string, mayOverlap map[int]bool) {
	t.Helper()
	highest := 0
	for _, l := range journal(t, dir) {
		if l.what == "did" && l.token < highest {
			t.Errorf("the leader with token %d did work after the leader with token %d", l.token,
				highest)
		}
		if l.what == "overlap" && !mayOverlap[l.token] {
			t.Errorf("the worker with token %d started while another worker was running", l.token)
		}
		if l.what == "did" {
			highest = max(highest, l.token)
		}
	}
}

// report logs the failover times.
func report(t *testing.T, took map[string][]time.Duration) {
	for _, how := range disruptions {
		all := took[how]
		if len(all) == 0 {
			continue
		}
		slices.Sort(all)
		most := all[len(all)-1]
		t.Logf("%-13s %4d times, failover median %v, maximum %v", how,
			len(all), all[len(all)/2].Round(time.Millisecond), most.Round(time.Millisecond))
		limit := ttl + time.Second
		if how == "terminated" {
			limit = time.Second
		}
		if *bounds && most > limit {
			t.Errorf("%s: %v, want at most %v", how, most, limit)
		}
	}
}
