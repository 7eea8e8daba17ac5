package upgrade

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/repolint"
	"github.com/kvorum/kvorum/lab/harness"
)

// change is an intended difference from the previous release. Users must gain by it.
type change struct {
	// probes matches "STATE: PROBE", and facts the results that such a probe no longer has.
	probes, facts string
	// notice is part of its line in the changelog, under "Before you upgrade".
	notice string
}

const lastRelease = "0.8.0"

// TestBehavior compares the current source with the last release.
func TestBehavior(t *testing.T) {
	t.Parallel()
	compare(t, repolint.NewestRelease, harness.Release(t, lastRelease), harness.Program(t, "kvorum"),
		[]change{})
}

func TestSharedProcessMetricsAndRootOnlyStatus(t *testing.T) {
	t.Parallel()
	s := startSubject(t, harness.Program(t, "kvorum"), "--share-process-metrics")
	s.await("tenant /metrics", "process_resident_memory_bytes")
	s.Kill(s.Members[1:]...)
	s.await("status --root-only", "exit 1")
	s.recoverRoot()
	s.await("status", "exit 1")
	s.await("status --root-only", "exit 0")
}

// everywhere lists the probes for all states. A probe must be repeatable; see subject.observe.
var everywhere = []string{
	"status", "member list", "cluster list", "cluster status a", "alarm list", "put k v", "get k",
	"/health", "/livez", "/readyz", "/version", "/metrics", "tenant status", "tenant /metrics",
}

// states follow each other.
var states = []struct {
	name   string
	enter  func(*subject)
	probes []string // in addition to everywhere
}{
	{"healthy", func(*subject) {}, []string{
		"get missing", "del missing", "get", "version", "lease grant 600", "lease ttl 1",
		"lease list", "user list", "user get nobody", "role list", "auth status", "quota list",
		"hashkv", "leader", "conflict", "cluster machines", "cluster status missing",
		"member remove missing", "migrate status", "snapshot save db", "snapshot status missing",
		"status --can-stop m2",
	}},
	{"member down", func(s *subject) { s.Kill(s.Members[2]); s.await("status", "exit 1") },
		[]string{"status --can-stop m2", "hashkv"}},
	{"no quorum", func(s *subject) { s.Kill(s.Members[1]); s.await("/health", "HTTP 503") }, nil},
	{"root recovered", (*subject).recoverRoot, nil},
}

// compare takes a cluster of each binary through the states. The newer one must have all results of
// the older one, except for exactly the changes. It may have more fields and metrics.
func compare(t *testing.T, section, older, newer string, changes []change) {
	notices := repolint.UpgradeSteps(t, harness.Builder(t).Repo, section)
	for _, c := range changes {
		if !strings.Contains(notices, c.notice) {
			t.Errorf(`CHANGELOG.md lacks %q under "Before you upgrade"`, c.notice)
		}
	}
	before, after := startSubject(t, older), startSubject(t, newer)
	// The clusters settle at different times, so only a lasting difference counts.
	poll := harness.Poll{Timeout: time.Minute, Interval: time.Second}
	for _, state := range states {
		state.enter(before)
		state.enter(after)
		var probes sync.WaitGroup
		for _, probe := range slices.Concat(everywhere, state.probes) {
			name := state.name + ": " + probe
			probes.Go(func() {
				if err := poll.Until(t.Context(), name, func(context.Context) error {
					old := make(chan facts)
					go func() { old <- before.observe(probe) }()
					now := after.observe(probe)
					return checkFacts(name, <-old, now, changes)
				}); err != nil {
					t.Error(err)
				}
			})
		}
		probes.Wait()
	}
}

func checkFacts(name string, old, now facts, changes []change) error {
	if old[unsupported] {
		return nil
	}
	lost := slices.DeleteFunc(slices.Sorted(maps.Keys(old)), func(f string) bool { return now[f] })
	for _, c := range changes {
		if !regexp.MustCompile(c.probes).MatchString(name) {
			continue
		}
		intended := regexp.MustCompile(c.facts).MatchString
		if !slices.ContainsFunc(lost, intended) {
			return fmt.Errorf("the announced change of %s did not occur", c.facts)
		}
		lost = slices.DeleteFunc(lost, intended)
	}
	if len(lost) > 0 {
		return fmt.Errorf("only the older binary has %q: restore these results or, if users "+
			"gain, list the change in this test and in the changelog", lost)
	}
	return nil
}
