package autopilot

import (
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/health"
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
	c := a.Config
	p := New(Config{
		Enabled: c.Autopilot, IfNew: c.AutopilotIfNew, Scope: scope,
		FixedQuota:      c.QuotaBytes != 0 || scope != nil,
		ReplaceInterval: c.ReplaceInterval, ElectionTimeout: c.ElectionTimeout(),
		Cluster: a.Local.ClusterID(), ID: a.Local.ID(), Name: c.Name, Disk: a.Local.Disk(),
		FS: c.FS, DataDir: c.DataDir, LogDir: c.LogDir, Histories: a.Handshaker.Histories,
		Client: bootstrap.PeerClient{TLS: c.PeerTLS, Dialer: c.PeerDialer},
		Since:  a.Since, Logger: c.Logger,
	}, operationsOf(a))
	if c.Autopilot || scope != nil {
		a.Space.Policy = p
	}
	a.Monitor.Autopilot = p
	a.RepairsDatabase = p.Enabled
	a.Tasks = append(a.Tasks, p.Start)
	a.Findings = append(a.Findings, func() []health.Observation {
		return p.Observe(a.Local.Leadership().Leader)
	})
	a.HandlePeers("POST "+bootstrap.PollPath, bootstrap.PollHandler(p.HandlePoll))
	return p.Adopt(a.IsFounder)
}

func operationsOf(a *member.Assembly) Member {
	return Member{
		Local: a.Local, Store: a.Store, Admission: a.Admission, VerifyFiles: a.VerifyFiles,
		Quota: a.Space.Quota, OverQuota: a.Space.OverQuota, Propose: a.Requests.Propose,
		ShortOfDisk: a.Disk.IsQuorumShort,
		LogBytes:    func() int64 { return a.Local.Status().LogBytes },
		ServeReport: a.Reports.ServeReport, Reports: a.Reports.Responses,
		QuorumProgress: a.Cluster.QuorumProgress, Change: a.Cluster.Manager.Change,
		HandOver: a.Cluster.HandOver, Ping: a.Cluster.Ping, UsesWitness: a.Cluster.UsesWitness,
	}
}
