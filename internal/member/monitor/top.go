package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// topReport is the kind of report that holds a memberTop.
const topReport = "top"

// memberTop is one member's part of a Top.
type memberTop struct {
	traffic.Report
	Timings []traffic.Timings `json:"timings"`
	// Stages is nil if the member runs release 0.7.0.
	Stages []stageSample `json:"stages"`
}

// Top lists the busiest clients, users and prefixes of the cluster, and explains its latency.
type Top struct {
	traffic.Report
	// Restricted is set if the caller lacks the root role. The lists then hold only the caller's
	// own traffic and the prefixes that the caller may read, and the timeline is empty. Latency
	// does not identify the clients of other users.
	Restricted bool `json:"restricted"`
	// Members names the members whose traffic is included, and Missing lists the others.
	Members []string        `json:"members"`
	Missing []MissingMember `json:"missing"`
	// Latency is nil in the response of release 0.7.0.
	Latency *Latency `json:"latency"`
}

// MissingMember is a member that did not report its traffic.
type MissingMember struct {
	Member string `json:"member"`
	Error  string `json:"error"`
	// Before is set if only the measurements before that time are missing.
	Before time.Time `json:"before,omitzero"`
}

// topQuery is the time range of a topReport.
type topQuery struct{ From, To time.Time }

// Top returns up to limit rows of each list for a time range, summed over all members. It needs no
// quorum.
func (s *Service) Top(ctx context.Context, from, to time.Time, limit int) (Top, error) {
	table, caller, access, err := s.Auth.Identify(ctx)
	if err != nil {
		return Top{}, err
	}
	if err := table.RequireUser(caller); err != nil {
		s.Auth.Audit.RecordDenial(ctx, err)
		return Top{}, err
	}
	top := Top{Members: []string{}, Missing: []MissingMember{}}
	top.From, top.To = traffic.Window(time.Now(), from, to)
	top.Merge(traffic.Report{})
	query, _ := json.Marshal(topQuery{top.From, top.To}) // fails only after the year 9999
	var times []*memberTimes
	var untimed []MissingMember
	for _, r := range s.Reports.CollectReports(ctx, topReport, query) {
		var report memberTop
		if r.Err == nil {
			r.Err = json.Unmarshal(r.Data, &report)
		}
		name := cmp.Or(r.Name, r.ID.String())
		times = append(times, report.times(r.ID, name))
		if r.Err != nil {
			top.Missing = append(top.Missing, MissingMember{Member: name, Error: r.Err.Error()})
			continue
		}
		top.Members = append(top.Members, name)
		top.Merge(report.Report)
		if report.Stages == nil {
			untimed = append(untimed,
				MissingMember{Member: name, Error: peerrpc.ErrNoReport.Error()})
		}
	}
	top.Latency = explainLatency(times)
	top.Latency.Missing = append(top.Latency.Missing, slices.Concat(untimed, top.Missing)...)
	if table.RequireAdmin(caller) != nil {
		top.restrict(table, caller)
	}
	top.Trim(limit)
	top.Latency.advise(len(top.Missing), len(times), s.Local.Policy.HidesMachine)
	for _, list := range []*[]Cause{&top.Latency.Causes, &top.Latency.Notes} {
		*list = (*list)[:min(len(*list), limit)]
		for i := range *list {
			c := &(*list)[i]
			c.describe(s.Local.Policy.HidesMachine)
			if c.To.After(top.To) { // the current interval has not ended
				c.To = top.To
			}
		}
	}
	return top, access.Validate()
}

func (r *memberTop) times(id group.MemberID, name string) *memberTimes {
	m := &memberTimes{id: id, name: name, timings: r.Timings, stages: map[int64]*stageSample{}}
	for i := range r.Stages {
		m.stages[r.Stages[i].Start] = &r.Stages[i]
		if p := r.Stages[i].Pause; p != (pause{}) {
			m.pauses = append(m.pauses, p)
		}
		if e := r.Stages[i].Election; e != (traffic.Span{}) {
			m.elections = append(m.elections, e)
		}
	}
	return m
}

// restrict removes what a caller without the root role must not see.
func (t *Top) restrict(table *auth.State, caller auth.Identity) {
	t.Restricted, t.Timeline = true, []traffic.Point{}
	t.Clients = slices.DeleteFunc(t.Clients, func(c traffic.Client) bool {
		return c.User != caller.User
	})
	for i := range t.Latency.Causes {
		c := &t.Latency.Causes[i]
		if c.Client.User != caller.User {
			c.Client = traffic.Identity{}
		}
	}
	t.Users = slices.DeleteFunc(t.Users, func(u traffic.User) bool { return u.User != caller.User })
	t.Prefixes = slices.DeleteFunc(t.Prefixes, func(p traffic.Prefix) bool {
		key, end := mvcc.PrefixRange(string(p.Prefix))
		return table.ReadKeys(caller, key, end) != nil
	})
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
	return memberTop{
		Report: s.Traffic.Report(now, from, to), Timings: s.Traffic.Timings(now, from, to),
		Stages: s.Meter.stagesBetween(from, to),
	}, nil
}
