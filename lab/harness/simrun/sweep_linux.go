package simrun

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	sweepSites = flag.String("sim.sweep", "",
		"instead of running seeds, fail each site that matches a regexp; . selects all")
	sweepSample = flag.Int("sim.sample", 0, "make only this many runs of the sweep")
	sweepPassed = flag.String("sim.passed", "",
		"file that lists the runs of the sweep that have passed; they are not repeated")
)

// sweepSeed is the seed of all stories. A sweep varies the failing call instead.
const sweepSeed = 1

// baseline is the run of a story in which no call fails.
type baseline struct {
	story string
	result
	sites map[string]visits
}

// trial is a run in which one call fails.
type trial struct {
	site  string
	visit string // "first" or "later"
	in    *baseline
	fault string // the value of -sim.fail
}

// name stays the same when the code changes.
func (r trial) name() string { return r.site + ", " + r.visit + " visit" }

// sweep fails each site of the suite's stories, at its first visit and at a later one.
func (s Suite) sweep(t *testing.T, stories []string) {
	pattern, err := regexp.Compile(*sweepSites)
	harness.Must(t, err)
	baselines := make([]*baseline, len(stories))
	inParallel(len(stories), func(i int) { baselines[i] = runBaseline(t, stories[i]) })
	all, sites := planTrials(baselines)
	passed := openPassed(t)
	trials := slices.DeleteFunc(slices.Clone(all), func(r trial) bool {
		return !pattern.MatchString(r.name()) || passed.has(r)
	})
	if *sweepSample > 0 {
		trials = trials[:min(*sweepSample, len(trials))]
	}
	var cpu, estimate time.Duration
	for _, b := range baselines {
		cpu += b.cpu
	}
	for _, r := range trials {
		estimate += r.in.cpu
	}
	fmt.Printf("%d stories have %d sites; making %d of %d runs, in at least %v of CPU time\n",
		len(stories), sites, len(trials), len(all), estimate.Round(time.Second))

	var mu sync.Mutex
	var failed, panicked int
	inParallel(len(trials), func(i int) {
		r := trials[i]
		outcome := runChild(t, sweepSeed, r.in.story, r.fault)
		mu.Lock()
		defer mu.Unlock()
		cpu += outcome.cpu
		if s.ExpectedPanic != nil && s.ExpectedPanic.MatchString(outcome.failure) {
			outcome.failure = ""
			panicked++
		}
		problem := cmp.Or(outcome.failure, r.checkLog(outcome.log))
		if problem == "" {
			passed.add(t, r)
			return
		}
		failed++
		t.Errorf("%s: %.600s\nlog: %s\nreplay: "+
			"make suite NAME=sim-machines STORY='%s' ARGS=-sim.fail=%s",
			r.name(), problem, outcome.save(t, sweepSeed, fmt.Sprintf("-%08x", r.hash())),
			r.in.story, r.fault)
	})
	fmt.Printf("%d runs in %v of CPU time: %d failed, %d ended in an expected panic\n",
		len(trials), cpu.Round(time.Second), failed, panicked)
}

func inParallel(count int, run func(i int)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for i := range count {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			run(i)
		})
	}
	running.Wait()
}

var siteLine = regexp.MustCompile(`(?m)^` + siteMarker + `(.*)\t(.*)$`)

func runBaseline(t *testing.T, story string) *baseline {
	b := &baseline{
		story: story, result: runChild(t, sweepSeed, story, listSites),
		sites: make(map[string]visits),
	}
	if b.failure != "" {
		t.Errorf("%s fails without a fault: %.600s", story, b.failure)
		return b
	}
	for _, match := range siteLine.FindAllStringSubmatch(string(b.log), -1) {
		var v visits
		_, err := fmt.Sscan(match[2], &v.first.number, &v.first.call, &v.last.number, &v.last.call)
		if err != nil {
			t.Errorf("%s: %q: %v", story, match[0], err)
		}
		b.sites[match[1]] = v
	}
	if testing.Verbose() {
		fmt.Printf("%4d sites (%.1f s) %s\n", len(b.sites), b.cpu.Seconds(), story)
	}
	return b
}

// planTrials gives each site to the first story that reaches it, so cheap stories should come
// first. The later visit is the last one in the first story that has several, when the files have
// the most history. Two sites that have chosen the same call share a trial.
func planTrials(baselines []*baseline) (trials []trial, sites int) {
	visited, revisited := make(map[string]bool), make(map[string]bool)
	for _, b := range baselines {
		planned := make(map[int]bool)
		plan := func(site, which, errno string, v visit) {
			if !planned[v.number] {
				planned[v.number] = true
				trials = append(trials, trial{site, which, b, fmt.Sprint(errno, "@", v.number)})
			}
		}
		names := slices.Sorted(maps.Keys(b.sites))
		for _, site := range names {
			if !visited[site] {
				visited[site] = true
				plan(site, "first", "EIO", b.sites[site].first)
			}
		}
		for _, site := range names {
			if v := b.sites[site]; v.last != v.first && !revisited[site] {
				revisited[site] = true
				plan(site, "later", laterError(v.last.call), v.last)
			}
		}
	}
	// In this order, any prefix is a sample of all sites.
	slices.SortFunc(trials, func(a, b trial) int { return cmp.Compare(a.hash(), b.hash()) })
	return trials, len(visited)
}

func (r trial) hash() uint32 { return crc32.ChecksumIEEE([]byte(r.name())) }

// laterError returns another error than that of the first visit, if the call has one.
func laterError(call string) string {
	switch call {
	case "write", "create", "mkdir", "rename", "link", "fallocate", "close":
		return "EDQUOT"
	case "sync":
		return "ENOSPC"
	case "open":
		return "EMFILE"
	}
	return "EIO"
}

// misdiagnosis matches what no failed call justifies, because the files and settings are fine.
var misdiagnosis = regexp.MustCompile(
	`(IDENTITY|CURRENT|backup|database|directory|log|files?) (is|are) (missing|corrupt|in use)` +
		`( or)?|has no IDENTITY|make \w+ writable|holds etcd's data|LOST, and left out|` +
		`exit status 2|with status 2`)

// checkLog returns a problem that the story itself does not notice, or "".
func (r trial) checkLog(log []byte) string {
	_, after, _ := bytes.Cut(log, []byte(struckMarker))
	struck, after, _ := bytes.Cut(after, []byte("\n"))
	if !bytes.Contains(struck, []byte(r.site+"\t")) {
		return "the story has not replayed up to the call"
	}
	for line := range bytes.Lines(after) {
		for _, claim := range misdiagnosis.FindAll(line, -1) {
			// The story may cause the condition on purpose, and a list of possible causes
			// claims none of them.
			if !bytes.Contains(r.in.log, claim) && !bytes.HasSuffix(claim, []byte(" or")) {
				return fmt.Sprintf("one failed call is reported as %q: %s", claim, line)
			}
		}
	}
	return ""
}

// passedRuns is the file of -sim.passed, with the name of one trial on each line.
type passedRuns struct {
	file  *os.File // nil without the flag
	names []string
}

func openPassed(t *testing.T) (p passedRuns) {
	if *sweepPassed == "" {
		return p
	}
	var err error
	p.file, err = os.OpenFile(*sweepPassed, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, p.file.Close()) })
	text, err := io.ReadAll(p.file)
	harness.Must(t, err)
	p.names = strings.Split(string(text), "\n")
	return p
}

func (p passedRuns) has(r trial) bool { return slices.Contains(p.names, r.name()) }

func (p passedRuns) add(t *testing.T, r trial) {
	if p.file == nil {
		return
	}
	if _, err := fmt.Fprintln(p.file, r.name()); err != nil {
		t.Error(err)
	}
}
