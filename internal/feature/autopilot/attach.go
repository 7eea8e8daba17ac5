package autopilot

import (
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
)

// Attach is the member.Feature of a member that has its machine to itself.
func Attach(a *member.Assembly) error { return attach(a, nil) }

// Scoped returns the member.Feature of a member whose root replaces members and sets the quota.
// Autopilot clears its alarms if either function returns true, and compacts its history if the
// first does.
func Scoped(isEnabled, isEnabledInRoot func() bool) member.Feature {
	scope := func() Scope {
		switch {
		case isEnabled():
			return AlarmsAndHistory
		case isEnabledInRoot():
			return Alarms
		}
		return Off
	}
	return func(a *member.Assembly) error { return attach(a, scope) }
}

func attach(a *member.Assembly, scope func() Scope) error {
	p := &Pilot{
		cfg: a.Config, id: a.Local.ID(), clusterID: a.Local.ClusterID(), scope: scope,
		blocked: make(map[string]string),
	}
	p.member = Member{
		Assembly: a, Store: a.Store, Quota: a.Space.Quota, ShortOfDisk: a.Disk.IsQuorumShort,
		Responses: a.Reports.Responses, Propose: a.Requests.Propose, Ping: a.Cluster.Ping,
		QuorumProgress: a.Cluster.QuorumProgress, UsesWitness: a.Cluster.UsesWitness,
		DiskDelaysWrites: a.Disk.DelaysWrites,
		Retention:        func() time.Duration { return a.Space.Limits().CompactionPeriod },
	}
	if a.Config.Autopilot || scope != nil {
		a.Space.Policy = p
	}
	a.Monitor.Autopilot = p
	a.RepairsDatabase = p.enabled
	a.Tasks = append(a.Tasks, p.Start)
	a.Findings = append(a.Findings, func() []health.Observation {
		return p.Observe(a.Local.Leadership().Leader)
	})
	a.HandlePeers("POST "+bootstrap.PollPath, bootstrap.PollHandler(p.HandlePoll))
	return p.Adopt(a.IsFounder)
}
