package console

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
)

const (
	metricsPath = dataPath + "metrics"
	// metricsReport is the kind of the report that holds a member's samples.
	metricsReport = "metrics"
)

// metricsResponse is the response of metricsPath.
type metricsResponse struct {
	Interval float64         `json:"interval_seconds"`
	Members  []memberMetrics `json:"members"`
}

type memberMetrics struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// History is a metricsHistory. It is absent if Error is set.
	History json.RawMessage `json:"history,omitempty"`
	Error   string          `json:"error,omitempty"`
}

type metricsHistory struct {
	// Now is the Unix time on the member's clock, to which the samples refer.
	Now     int64    `json:"now"`
	Samples []sample `json:"samples"`
}

type sample struct {
	metrics.Sample
	Leader string `json:"leader,omitempty"`
}

// metrics returns the recent samples of all members. Any user may read them, because they contain
// nothing that the public /metrics endpoint does not.
func (h *handler) metrics(q *query) (any, error) {
	const all = int64(metrics.HistoryLength / time.Second)
	seconds := q.number("seconds", all, all)
	if q.err != nil {
		return nil, nil
	}
	if err := h.member.Auth.RequireUser(q.r.Context()); err != nil {
		return nil, err
	}
	reports := h.member.Reports.CollectReports(q.r.Context(), metricsReport,
		strconv.AppendInt(nil, seconds, 10))
	return metricsResponse{
		Interval: metrics.SampleInterval.Seconds(),
		Members: list(reports, func(r peerrpc.Report) memberMetrics {
			return memberMetrics{r.ID.String(), r.Name, r.Data, textOf(r.Err)}
		}),
	}, nil
}

// reportMetrics is the peerrpc.Reporter of this member's samples. The query is a number of seconds.
func (h *handler) reportMetrics(query []byte) (any, error) {
	seconds, err := strconv.ParseInt(string(query), 10, 32)
	if err != nil {
		return nil, fmt.Errorf("invalid period of metrics: %w", err)
	}
	return metricsHistory{
		Now: time.Now().Unix(),
		Samples: list(h.cfg.History(time.Duration(seconds)*time.Second),
			func(s metrics.Sample) sample { return sample{s, idOf(s.Leader)} }),
	}, nil
}

// textOf returns the message of an error, or "" for nil.
func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
