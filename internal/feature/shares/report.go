package shares

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	// A resource that grows is reported once its pool is warnPercent full.
	warnPercent = 70
	// A resource still grows if it has added 1/growingFraction of the pool in the last two periods.
	growingFraction = 10_000
	// Objects alone hold at least stoppedPercent once a flood of creations has been stopped.
	stoppedPercent = floodLimit - minHistoryPercent - floodPercent
	// A resource is reported earlier if it holds forecastPercent of the quota, and its growth would
	// reach the limit within forecastTime.
	forecastPercent = 20
	forecastTime    = time.Hour
)

// survey is a copy of the ledger, with the state of the store.
type survey struct {
	ledger
	entries []surveyEntry // the largest first
	// used is what counts toward the limit of a flood in each pool.
	used      [pools]int64
	sizeBytes int64
	// namesPrefix is set if a name alone may be ambiguous.
	namesPrefix bool
}

type surveyEntry struct {
	monitor.Resource
	account    *account
	etcdPrefix string
}

func (g *Guard) survey() *survey {
	if len(*g.prefixes.Load()) == 0 {
		return new(survey)
	}
	g.setCapacity()
	size, history := g.Store.SizeBytes(), g.Store.HistoryBytes()
	g.mu.Lock()
	known := *g.prefixes.Load()
	s := &survey{ledger: g.ledger.clone(), sizeBytes: size}
	elapsed := max(time.Since(g.previousPeriodAt), refreshInterval).Seconds()
	g.mu.Unlock()

	s.used = [pools]int64{spacePool: size, memoryPool: s.held[memoryPool]}
	if g.Autopilot() { // it lets the history grow on purpose
		s.used[spacePool] -= max(history-percent(s.Capacity[spacePool], minHistoryPercent), 0)
	}
	for keyPrefix, a := range s.Accounts {
		r, ok := known.resourceOf(keyPrefix)
		if !ok {
			continue
		}
		s.entries = append(s.entries, surveyEntry{monitor.Resource{
			Name: strings.ToValidUTF8(r.Name(), "?"), Prefix: keyPrefix, Objects: max(a.Objects, 0),
			Bytes: max(a.Held[spacePool], 0) + a.historyBytes, HistoryBytes: a.historyBytes,
			GrowthBytesPerSecond: float64(a.previous.liveBytes+a.current.liveBytes) / elapsed,
			Rejected:             a.rejected,
			Rejecting:            a.rejected > 0 && !g.wouldFit(s, a, history),
		}, a, r.EtcdPrefix()})
		s.namesPrefix = s.namesPrefix || r.EtcdPrefix() != s.entries[0].etcdPrefix
	}
	slices.SortFunc(s.entries, func(a, b surveyEntry) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Prefix, b.Prefix))
	})
	return s
}

// wouldFit decides again about the last rejected write of a resource, and updates its limit.
func (g *Guard) wouldFit(s *survey, a *account, historyBytes int64) bool {
	c := &a.lastRejected
	c.limit = s.limitOf(a, c.write, c.pool)
	if c.pool == memoryPool {
		return fits(s.held[memoryPool], c.limit, s.Capacity[memoryPool])
	}
	size, quota := s.sizeBytes+c.costBytes, s.Capacity[spacePool]
	return fits(size, c.limit, quota) || g.compactsFor(*c, size, historyBytes, quota)
}

// Resources returns the resources, the largest first.
func (g *Guard) Resources() (all []monitor.Resource) {
	for _, e := range g.survey().entries {
		all = append(all, e.Resource)
	}
	return all
}

// Observe reports the resource that fills a pool, once writes are rejected or soon will be. The
// remedy is to delete objects, so a finding never names a resource that has not grown.
func (g *Guard) Observe() []health.Observation {
	s := g.survey()
	for p := range pools {
		if slices.ContainsFunc(s.entries, func(e surveyEntry) bool { return e.isRejectedIn(p) }) {
			return []health.Observation{{Code: health.ResourceRejected, Detail: s.describeCause(p)}}
		}
	}
	for p := range pools {
		if e := s.suspect(p, s.isFilling); e != nil {
			return []health.Observation{{Code: health.ResourceGrowing, Detail: s.describe(e, p)}}
		}
	}
	return nil
}

func (e *surveyEntry) isRejectedIn(p pool) bool {
	return e.Rejecting && e.account.lastRejected.pool == p
}

// suspect returns the resource that has grown most among those that match, or nil.
func (s *survey) suspect(p pool, matches func(*surveyEntry, pool) bool) (found *surveyEntry) {
	for i := range s.entries {
		e := &s.entries[i]
		if matches(e, p) && (found == nil || e.account.Growth[p] > found.account.Growth[p]) {
			found = e
		}
	}
	return found
}

// describeCause explains why writes are rejected in a pool.
func (s *survey) describeCause(p pool) string {
	isHistory := p == spacePool && s.historyBytes > percent(s.Capacity[p], 100-floodLimit)
	e := s.suspect(p, func(e *surveyEntry, p pool) bool {
		c := e.account.lastRejected
		// History that must be kept also stops the resource that was the last to grow, long ago.
		isVictim := isHistory && c.write.isCreation() && !s.isGrowing(e.account, p)
		return e.isRejectedIn(p) && c.limit == floodLimit && !isVictim
	})
	if e != nil {
		return s.describe(e, p)
	}
	// The flood has ended or goes to another member, or there is none.
	grown := s.suspect(p, func(e *surveyEntry, p pool) bool { return s.floods(e.account, p) })
	switch {
	case isHistory:
		return "history fills the database, so raise the quota or compact it instead (" +
			health.CompactionRisk + ")"
	case grown != nil:
		return s.describe(grown, p)
	case s.floods(s.others(), p):
		return "other keys fill the database, so delete those instead"
	}
	return "no single resource has grown, so raise the limit instead"
}

func (s *survey) isGrowing(a *account, p pool) bool {
	grown := a.previous.liveBytes + a.current.liveBytes
	return s.floods(a, p) && grown > s.Capacity[p]/growingFraction
}

// isFilling reports whether a resource will soon be rejected in a pool, if it is not already.
func (s *survey) isFilling(e *surveyEntry, p pool) bool {
	a, used, capacity := e.account, s.used[p], s.Capacity[p]
	isGrowing := s.isGrowing(a, p)
	switch {
	case capacity <= 0:
		return false
	case s.floods(a, p) && s.held[p] >= percent(capacity, stoppedPercent):
		return true // it grows no more only because it cannot
	case p == memoryPool:
		return isGrowing && used >= percent(capacity, warnPercent)
	case used >= percent(capacity, warnPercent):
		rewritten := min(a.previous.historyBytes+a.current.historyBytes, a.historyBytes)
		countsHistory := used == s.sizeBytes
		return isGrowing || (countsHistory && rewritten >= percent(capacity, forecastPercent))
	}
	forecast := used + int64(e.GrowthBytesPerSecond*forecastTime.Seconds())
	return isGrowing && e.Bytes >= percent(capacity, forecastPercent) &&
		forecast >= percent(capacity, floodLimit)
}

func (s *survey) describe(e *surveyEntry, p pool) string {
	name := fmt.Sprintf("%q", e.Name)
	if s.namesPrefix {
		name += fmt.Sprintf(" under %q", e.etcdPrefix)
	}
	if p == memoryPool {
		held := e.account.Held[p]
		return fmt.Sprintf("%s holds %.0f%% of the memory for keys with a lease (%s), whose limit "+
			"follows --memory-budget and not the quota",
			name, 100*float64(held)/float64(s.Capacity[p]), terminal.Size(held))
	}
	trend := "has taken the most recent space"
	if perMinute := int64(e.GrowthBytesPerSecond * 60); perMinute > 0 {
		trend = "is growing by " + terminal.Size(perMinute) + " per minute"
	} else if !s.floods(e.account, p) {
		trend = "is rewritten rapidly"
	}
	return fmt.Sprintf("%s holds %.0f%% of the quota (%s, of which %s is history), and %s",
		name, 100*float64(e.Bytes)/float64(s.Capacity[p]), terminal.Size(e.Bytes),
		terminal.Size(e.HistoryBytes), trend)
}
