package shares

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	// A dominant resource is reported once the database holds warnPercent of the quota.
	warnPercent = 70
	// Any resource is reported if it holds forecastPercent of the quota, and its growth would reach
	// the limit within forecastTime.
	forecastPercent = 20
	forecastTime    = time.Hour
)

// Resource describes the space of one Kubernetes resource.
type Resource struct {
	// Name is the name that kubectl uses, and Prefix that of the resource's keys.
	Name    string `json:"name"`
	Prefix  string `json:"prefix"`
	Objects int64  `json:"objects"`
	// Bytes includes HistoryBytes, which is an estimate.
	Bytes        int64 `json:"bytes"`
	HistoryBytes int64 `json:"history_bytes"`
	// GrowthBytesPerSecond is the recent growth of the current objects. It may be negative.
	GrowthBytesPerSecond float64 `json:"growth_bytes_per_second"`
	// Rejected counts the writes that this member has rejected. Rejecting is set if the last of
	// them still does not fit.
	Rejected  uint64 `json:"rejected"`
	Rejecting bool   `json:"rejecting"`

	isDominant bool
}

// Resources returns the resources of the last measurement, the largest first. g may be nil.
func (g *Guard) Resources() (all []Resource) {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.baseline == nil {
		return nil
	}
	u, quota, size := g.latest.Load(), g.Quota(), g.Store.SizeBytes()
	elapsed := max(time.Since(g.baseline.at), measureInterval).Seconds()
	for r, s := range u.shares {
		limit, rejected := u.limitOf(r), g.rejections[r]
		all = append(all, Resource{
			Name: strings.ToValidUTF8(r.name(), "?"), Prefix: r.keyPrefix, Objects: s.objects,
			Bytes: s.bytes(), HistoryBytes: s.historyBytes,
			GrowthBytesPerSecond: float64(s.liveBytes-g.baseline.shares[r].liveBytes) / elapsed,
			Rejected:             rejected.count,
			Rejecting: rejected.count > 0 && quota > 0 &&
				!fits(limit, quota, size+rejected.lastBytes, s.bytes()+rejected.lastBytes),
			isDominant: limit == dominantLimit,
		})
	}
	slices.SortFunc(all, func(a, b Resource) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Prefix, b.Prefix))
	})
	return all
}

// Observe reports the resource that fills the database, once writes are rejected or soon will be. g
// may be nil.
func (g *Guard) Observe() []health.Observation {
	all := g.Resources()
	if len(all) == 0 || g.Quota() < 0 {
		return nil
	}
	quota, size := g.Quota(), g.Store.SizeBytes()
	if g.Autopilot() { // it lets the history grow on purpose
		size -= g.Store.HistoryBytes()
	}
	if i := slices.IndexFunc(all, func(r Resource) bool { return r.Rejecting }); i >= 0 {
		// The remedy is to delete objects, so the finding must not blame a victim. A dominant
		// resource has the lowest limit, so it is rejected too, even if nothing writes it now.
		detail := all[i].describe(quota)
		switch cause := slices.IndexFunc(all, func(r Resource) bool { return r.isDominant }); {
		case cause < 0:
			detail += "; other keys fill the database, so delete those instead"
		case !all[i].isDominant:
			detail = all[cause].describe(quota)
		}
		return []health.Observation{{Code: health.ResourceRejected, Detail: detail}}
	}
	for _, r := range all {
		forecast := size + int64(r.GrowthBytesPerSecond*forecastTime.Seconds())
		isLarge := r.isDominant && size >= percent(quota, warnPercent)
		growsFast := r.Bytes >= percent(quota, forecastPercent) && r.GrowthBytesPerSecond > 0 &&
			forecast >= percent(quota, dominantLimit)
		if isLarge || growsFast {
			return []health.Observation{{Code: health.ResourceGrowing, Detail: r.describe(quota)}}
		}
	}
	return nil
}

func (r Resource) describe(quotaBytes int64) string {
	trend := "not growing"
	if perMinute := int64(r.GrowthBytesPerSecond * 60); perMinute > 0 {
		trend = "growing by " + terminal.Size(perMinute) + " per minute"
	}
	return fmt.Sprintf("%q holds %.0f%% of the quota (%s, of which %s is history), and is %s",
		r.Name, 100*float64(r.Bytes)/float64(quotaBytes), terminal.Size(r.Bytes),
		terminal.Size(r.HistoryBytes), trend)
}
