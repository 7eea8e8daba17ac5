package console

import (
	"time"
)

const (
	momentsPath = dataPath + "moments"
	// maxMoments limits the revisions in one request.
	maxMoments = 200
)

// moments is the response of momentsPath, which maps between revisions and times.
type moments struct {
	// Moments has the requested mappings that are known.
	Moments []moment `json:"moments"`
	// Now is the cluster's time, from which a browser with a wrong clock computes a moment.
	Now time.Time `json:"now"`
}

type moment struct {
	Revision int64     `json:"revision"`
	Time     time.Time `json:"time"`
}

// moments returns the revision that was current at a given time, or the times of given revisions.
func (h *handler) moments(q *query) (any, error) {
	now, _ := h.member.Local.Now()
	out := moments{Moments: []moment{}, Now: now.UTC()}
	revisions, at := q.numbers("rev", maxMoments), time.Time{}
	if len(revisions) == 0 && q.err == nil {
		at = q.time("time")
	}
	if q.err != nil {
		return nil, nil
	}
	if len(revisions) == 0 {
		revision, err := h.member.Keys.RevisionAt(q.r.Context(), at)
		if revision != 0 {
			out.Moments = append(out.Moments, moment{revision, at.UTC()})
		}
		return out, err
	}
	times, err := h.member.Keys.TimesOf(q.r.Context(), revisions)
	for _, revision := range revisions {
		if at, ok := times[revision]; ok {
			out.Moments = append(out.Moments, moment{revision, at})
		}
	}
	return out, err
}
