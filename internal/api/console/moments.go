package console

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
)

const (
	momentsPath = dataPath + "moments"
	// maxMoments limits the revisions in one request.
	maxMoments = 200
)

// moments is the response of momentsPath, which maps between revisions and times.
type moments struct {
	// From is the earliest time for which the member has a mapping.
	From time.Time `json:"from,omitzero"`
	// Moments has the requested mappings that are known.
	Moments []moment `json:"moments"`
}

type moment struct {
	Revision int64     `json:"revision"`
	Time     time.Time `json:"time"`
}

// moments returns the revision that was current at a given time, or the times of given revisions.
func (h *handler) moments(q *query) (any, error) {
	out := moments{Moments: []moment{}}
	revisions, at := q.numbers("rev", maxMoments), time.Time{}
	if len(revisions) == 0 && q.err == nil {
		at = q.time("time")
	}
	if q.err != nil {
		return nil, nil
	}
	if err := h.member.Auth.RequireUser(q.r.Context()); err != nil || h.cfg.Notes == nil {
		return out, err
	}
	known := &h.cfg.Notes.Timeline
	if first := known.First(); h.cfg.Archive != nil && isBefore(first, at, revisions) {
		h.backfill.wait(q.r.Context(), h.cfg.Archive, known)
	}
	out.From = known.First().Time.UTC()
	if found, ok := known.At(at); ok {
		out.Moments = append(out.Moments, moment{found.Revision, found.Time.UTC()})
	}
	for _, revision := range revisions {
		if found, ok := known.Of(revision); ok {
			out.Moments = append(out.Moments, moment{revision, found.Time.UTC()})
		}
	}
	return out, nil
}

// isBefore reports whether the requested time or any requested revision precedes first.
func isBefore(first diagnostics.RevisionSample, at time.Time, revisions []int64) bool {
	if len(revisions) > 0 {
		return slices.Min(revisions) <= first.Revision
	}
	return at.Before(first.Time)
}
