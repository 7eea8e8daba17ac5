package console

import (
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
)

const (
	topPath = dataPath + "top"
	// defaultTopRows and defaultTopRange apply if a request has no limit and no time range.
	defaultTopRows  = 20
	defaultTopRange = 30 * time.Second
)

func (h *handler) top(q *query) (any, error) {
	now := time.Now()
	to := now.Add(-q.duration("ago", 0))
	if q.text("to") != "" {
		to = q.time("to")
	}
	from := to.Add(-q.duration("last", defaultTopRange))
	if q.text("from") != "" {
		from = q.time("from")
	}
	limit := q.limit(defaultTopRows, traffic.MaxRows)
	switch {
	case q.err != nil:
	case !from.Before(to) || from.After(now):
		q.err = fmt.Errorf("the time range starts at %s: expected a start before its end and "+
			"before the member's current time, %s", from.UTC().Format(time.RFC3339),
			now.UTC().Format(time.RFC3339))
	case now.Sub(to) >= traffic.Retention:
		q.err = fmt.Errorf("the time range ends at %s, but members keep only the last hour: "+
			"choose a later time", to.UTC().Format(time.RFC3339))
	default:
		return h.member.Monitor.Top(q.r.Context(), from, to, limit)
	}
	return nil, nil
}

func (q *query) duration(name string, fallback time.Duration) time.Duration {
	text := q.text(name)
	if text == "" {
		return fallback
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		q.err = fmt.Errorf("%s=%s: expected a duration such as 10m", name, text)
	}
	return d
}
