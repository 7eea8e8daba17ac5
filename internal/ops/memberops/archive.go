package memberops

import (
	"fmt"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
)

// ArchiveLine summarizes the state of the cluster's archive from the status of its members.
// It returns "" if no member has an archive.
func (r *Assessment) ArchiveLine(now time.Time) string {
	best := bestArchive(r.Rows)
	if best == nil {
		return ""
	}
	problem := r.archiveProblem(best)
	line := "archive: no restore point for the current data yet; existing backups are kept"
	if best.Unread {
		line = "archive: not read since the member started, so its restore points are unknown"
	}
	if !best.To.IsZero() {
		line = fmt.Sprintf("archive: restorable to %s, %v ago",
			best.To.UTC().Format(time.RFC3339), ago(now, best.To))
		if !best.Tried.IsZero() {
			line += fmt.Sprintf("; last restore test passed %v ago", ago(now, best.Tried))
		}
	}
	switch {
	case problem != "":
		line += "; PROBLEM: " + problem
	case !best.Writes && !best.To.IsZero():
		line += "; no member is currently writing to it"
	}
	return line
}

// bestArchive returns the archive status reported by the member that writes the archive or, if
// there is no such member, the most recent status. It returns nil if no member has an archive.
func bestArchive(rows []Status) (best *memberspb.Archive) {
	for _, row := range rows {
		if a := row.Archive; a != nil && (best == nil || a.Writes || !best.Writes &&
			a.To.After(best.To)) {
			best = a
		}
	}
	return best
}

// archiveProblem returns what is wrong with the archive, or "". The writer's report comes first.
func (r *Assessment) archiveProblem(best *memberspb.Archive) string {
	if best.Writes && best.Problem != "" {
		return best.Problem
	}
	return r.Own().First(health.ArchiveProblem)
}

// ago returns the time elapsed since then, rounded for display.
func ago(now, then time.Time) time.Duration {
	d := max(0, now.Sub(then))
	if d > time.Hour {
		return d.Round(time.Minute)
	}
	return d.Round(time.Second)
}
