package latency

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/replica/group"
)

// MemberTop is one member's part of a Top.
type MemberTop struct {
	traffic.Report
	Timings []traffic.Timings `json:"timings"`
	// Stages is nil if the member runs release 0.7.0.
	Stages []StageSample `json:"stages"`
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

// Times indexes the report of the given member.
func (r *MemberTop) Times(id group.MemberID, name string) *MemberTimes {
	m := &MemberTimes{id: id, name: name, timings: r.Timings, stages: map[int64]*StageSample{}}
	for i := range r.Stages {
		m.stages[r.Stages[i].Start] = &r.Stages[i]
		if p := r.Stages[i].Pause; p != (Pause{}) {
			m.pauses = append(m.pauses, p)
		}
		if e := r.Stages[i].Election; e != (traffic.Span{}) {
			m.elections = append(m.elections, e)
		}
	}
	return m
}

// Restrict removes what a caller without the root role must not see.
func (t *Top) Restrict(table *auth.State, caller auth.Identity) {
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
		key, end := keyspace.PrefixRange(string(p.Prefix))
		return table.ReadKeys(caller, key, end) != nil
	})
}

// Finish keeps limit rows of each list, and adds the texts for a cluster with this many members.
func (t *Top) Finish(limit, members int, isTenant bool) {
	t.Trim(limit)
	t.Latency.advise(len(t.Missing), members, isTenant)
	for _, list := range []*[]Cause{&t.Latency.Causes, &t.Latency.Notes} {
		*list = (*list)[:min(len(*list), limit)]
		for i := range *list {
			c := &(*list)[i]
			c.describe(isTenant)
			if c.To.After(t.To) { // the current interval has not ended
				c.To = t.To
			}
		}
	}
}
