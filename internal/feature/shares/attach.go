package shares

import "github.com/kvorum/kvorum/internal/member"

// Attach is the member.Feature for --kubernetes-shares.
func Attach(a *member.Assembly) error {
	if !a.Config.KubernetesShares {
		return nil
	}
	g := New(Config{
		Store: a.Store, FS: a.Config.FS, DataDir: a.Config.DataDir, Logger: a.Config.Logger,
		Ready: a.Local.Ready, Quota: a.Space.Quota, LeasedKeyMemory: a.Admission.LeasedKeyMemory,
		// A later feature may still replace the policy.
		Autopilot: func() bool { return a.Space.Active() },
		HasRetention: func() bool {
			limits := a.Space.Limits()
			return limits.CompactionPeriod > 0 || limits.CompactionRevisions > 0
		},
		// A learner in an etcd cluster is on trial, so it must affect only its own clients.
		MayCompact: func() bool { return a.Local.Etcd() == nil || !a.Local.IsLearner() },
		Propose:    a.Requests.Propose,
	})
	a.Admission.SetShares(g)
	a.Sizes = g
	a.Monitor.Resources = g.Resources
	a.Tasks = append(a.Tasks, g.Start)
	a.Findings = append(a.Findings, g.Observe)
	return nil
}
