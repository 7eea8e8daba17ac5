package monitor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// This file observes the resources of a machine. The root's member reports them for all members.

const (
	// slowSync is the fsync time, and 1/slowRoundTrips the fraction of the election timeout, that
	// count as slow once slowSamples consecutive samples have exceeded them.
	slowSync       = 250 * time.Millisecond
	slowRoundTrips = 5
	slowSamples    = 3
	// frequentElections is the number of elections in electionWindow that needs attention.
	frequentElections = 4
	electionWindow    = 15 * time.Minute
)

// checkLimits compares the memory and the file descriptors in use with their limits.
func (in *Inspector) checkLimits() {
	if in.Local.Policy.SharesMachine {
		return
	}
	var found []health.Observation
	used, _ := in.Admission.MemoryUse()
	if limit := admission.Rejecting.Threshold(in.Admission.Limits()); health.IsNearlyFull(used,
		limit) {
		found = append(found, health.Observation{Code: health.MemoryLow, Detail: fmt.Sprintf(
			"it uses %s, and rejects writes at %s", terminal.Size(used), terminal.Size(limit))})
	}
	open, _ := fdlimit.Used()
	if limit, ok := fdlimit.Usable(); ok && health.IsNearlyFull(int64(open), int64(limit)) {
		found = append(found, health.Observation{Code: health.DescriptorsLow, Detail: fmt.Sprintf(
			"it has %d open, and rejects clients at %d", open, limit)})
	}
	in.selfTest.mu.Lock()
	defer in.selfTest.mu.Unlock()
	in.selfTest.limits = found
}

// maxNamedCopies limits the paths in a health.OldCopies.
const maxNamedCopies = 3

func (in *Inspector) checkOldCopies() {
	var found []health.Observation
	if paths, size := in.OldCopies(); size > 0 {
		if more := len(paths) - maxNamedCopies; more > 0 {
			paths = append(paths[:maxNamedCopies], fmt.Sprintf("and %d more", more))
		}
		found = []health.Observation{{
			Code: health.OldCopies, Detail: terminal.Size(size) + " in " +
				strings.Join(paths, ", "),
		}}
	}
	in.selfTest.mu.Lock()
	defer in.selfTest.mu.Unlock()
	in.selfTest.copies = found
}

// watchResources returns the periodic task that checks the disk, and samples the trends.
func (in *Inspector) watchResources() func(context.Context) {
	t := &trends{meter: in.Meter, local: in.Local}
	t.dropped.increase(time.Now(), 0, time.Hour)
	return func(context.Context) {
		in.checkDisk()
		found := t.sampleAuditLog()
		if !in.Local.Policy.SharesMachine {
			found = append(append(found, t.sampleLatencies()...), t.sampleElections()...)
		}
		in.selfTest.mu.Lock()
		defer in.selfTest.mu.Unlock()
		in.selfTest.trends = found
	}
}

// trends detects the conditions that take more than one sample.
type trends struct {
	meter *Meter
	local *local.Member
	// streaks counts consecutive slow samples, by peer. The member's own entry is its disk's.
	streaks        map[group.MemberID]int
	terms, dropped counterHistory
}

func (t *trends) sampleLatencies() (slow []health.Observation) {
	next := make(map[group.MemberID]int)
	for _, m := range t.local.Members() {
		o := health.Observation{Code: health.NetworkSlow, Detail: m.Name + ": "}
		took, limit := t.meter.Network.roundTrip(m.ID), t.local.ElectionTimeout()/slowRoundTrips
		if m.ID == t.local.ID() {
			o = health.Observation{Code: health.DiskSlow}
			took, limit = t.meter.syncs.record(0), slowSync
		} else if !t.local.Connected(m.ID) {
			continue
		}
		if took > limit {
			next[m.ID] = t.streaks[m.ID] + 1
		}
		if o.Detail += took.Round(time.Millisecond).String(); next[m.ID] >= slowSamples {
			slow = append(slow, o)
		}
	}
	t.streaks = next
	return slow
}

func (t *trends) sampleElections() []health.Observation {
	now := t.local.Leadership()
	if now.Leader == 0 && t.terms == nil { // the member has yet to learn the current term
		return nil
	}
	n := t.terms.increase(time.Now(), uint64(now.Term), electionWindow)
	if n < frequentElections {
		return nil
	}
	detail := fmt.Sprintf("%d elections in %.0f minutes", n, electionWindow.Minutes())
	return []health.Observation{{Code: health.Elections, Detail: detail}}
}

func (t *trends) sampleAuditLog() []health.Observation {
	n := t.dropped.increase(time.Now(), t.meter.Audit.Stats().Dropped, time.Hour)
	if n == 0 {
		return nil
	}
	detail := textutil.Pluralize(int(n), "audit event") + " in the last hour"
	return []health.Observation{{Code: health.AuditGap, Detail: detail}}
}

// counterHistory holds the recent values of a counter, oldest first.
type counterHistory []counterValue

type counterValue struct {
	value uint64
	since time.Time
}

// increase adds a sample, and returns how much the counter has risen within the window.
func (h *counterHistory) increase(now time.Time, value uint64, window time.Duration) uint64 {
	all := *h
	if len(all) == 0 || value > all[len(all)-1].value {
		all = append(all, counterValue{value, now})
	}
	for len(all) > 1 && now.Sub(all[1].since) > window {
		all = all[1:]
	}
	*h = all
	return all[len(all)-1].value - all[0].value
}
