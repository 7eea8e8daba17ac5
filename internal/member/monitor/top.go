package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
)

// topReport is the kind of report that holds a memberTop.
const topReport = "top"

// topQuery is the time range of a topReport.
type topQuery struct{ From, To time.Time }

// Top returns up to limit rows of each list for a time range, summed over all members. It needs no
// quorum.
func (s *Service) Top(
	ctx context.Context, from, to time.Time, limit int,
) (latency.Top, error) {
	table, caller, access, err := s.Auth.Identify(ctx)
	if err != nil {
		return latency.Top{}, err
	}
	if err := table.RequireUser(caller); err != nil {
		s.Auth.Audit.RecordDenial(ctx, err)
		return latency.Top{}, err
	}
	top := latency.Top{Members: []string{}, Missing: []latency.MissingMember{}}
	top.From, top.To = traffic.Window(time.Now(), from, to)
	top.Merge(traffic.Report{})
	query, _ := json.Marshal(topQuery{top.From, top.To}) // fails only after the year 9999
	var times []*latency.MemberTimes
	var untimed []latency.MissingMember
	for _, r := range s.Reports.CollectReports(ctx, topReport, query) {
		var report latency.MemberTop
		if r.Err == nil {
			r.Err = json.Unmarshal(r.Data, &report)
		}
		name := cmp.Or(r.Name, r.ID.String())
		times = append(times, report.Times(r.ID, name))
		if r.Err != nil {
			top.Missing = append(top.Missing,
				latency.MissingMember{Member: name, Error: r.Err.Error()})
			continue
		}
		top.Members = append(top.Members, name)
		top.Merge(report.Report)
		if report.Stages == nil {
			untimed = append(untimed,
				latency.MissingMember{Member: name, Error: peerrpc.ErrNoReport.Error()})
		}
	}
	top.Latency = latency.Explain(times)
	top.Latency.Missing = append(top.Latency.Missing, slices.Concat(untimed, top.Missing)...)
	if table.RequireAdmin(caller) != nil {
		top.Restrict(table, caller)
	}
	top.Finish(limit, len(times), s.Local.Policy.HidesMachine)
	return top, access.Validate()
}

// LocalTop returns this member's own traffic in a time range. It performs no authorization.
func (s *Service) LocalTop(from, to time.Time) traffic.Report {
	now := time.Now()
	from, to = traffic.Window(now, from, to)
	return s.Traffic.Report(now, from, to)
}

func (s *Service) reportTop(query []byte) (any, error) {
	var q topQuery
	if err := json.Unmarshal(query, &q); err != nil {
		return nil, err
	}
	now := time.Now()
	from, to := traffic.Window(now, q.From, q.To)
	return latency.MemberTop{
		Report: s.Traffic.Report(now, from, to), Timings: s.Traffic.Timings(now, from, to),
		Stages: s.Meter.stagesBetween(from, to),
	}, nil
}
