package sim

import (
	"maps"
	"slices"
	"time"
)

// A scenario concentrates the runs on one part of the protocol, which then reach its rare states
// within far fewer seeds. Every scenario leaves out congestion, corruption, maintenance, locks and
// the other additions to the basic profile, and then changes what the seed has drawn.
var scenarios = map[string]func(*profile){
	"basic":       func(*profile) {},
	"autopilot":   tuneForAutopilot,
	"learners":    tuneForLearners,
	"leases":      tuneForLeases,
	"leaving":     tuneForLeaving,
	"loss":        tuneForLoss,
	"members":     tuneForMembers,
	"old-leaders": tuneForOldLeaders,
	"own-votes":   tuneForOwnVotes,
	"pipelining":  tuneForPipelining,
	"tenants":     tuneForTenants,
	"votes":       tuneForVotes,
}

// Scenarios returns the values of Options.Scenario, sorted.
func Scenarios() []string { return slices.Sorted(maps.Keys(scenarios)) }

// tuneForVotes makes elections frequent and crashes likely between the votes of one term.
func tuneForVotes(p *profile) {
	p.members = 3
	p.clockPercent = []int{100, 100, 100}
	p.faults = []fault{faultCrash, faultCrash, faultCampaign, faultCampaign, faultPartition}
	p.faultEvery = repairMean / 10
}

// tuneForOwnVotes makes new leaders crash in their first write, which would sync their own vote,
// while the third member has not seen their term. The cluster is nearly idle, so that most disk
// writes, and therefore most armed crashes, belong to elections.
func tuneForOwnVotes(p *profile) {
	tuneForVotes(p)
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.operators, p.lossAt, p.crowded = 0, 0, false
	p.clients, p.thinkMean = 1, 2*time.Second
	p.faults = []fault{
		faultCrashInTask, faultCrashInTask, faultCrashInTask,
		faultIsolateLeader, faultTransfer, faultCampaign,
	}
	p.faultEvery = 100 * time.Millisecond
}

// tuneForLeases changes the leader often while leases are kept alive.
func tuneForLeases(p *profile) {
	p.members, p.clockPercent = 3, []int{100, 100, 100}
	p.realStore, p.watchers, p.holders, p.users = true, 0, 3, false
	p.operators, p.lossAt = 0, 0
	p.faults = []fault{faultCrashLeader, faultIsolateLeader, faultTransfer}
	p.faultEvery = 2 * time.Second
}

// tuneForOldLeaders repeatedly leaves leaders with slow clocks in a minority partition, under a
// heavy load of writes and reads.
func tuneForOldLeaders(p *profile) {
	p.members = 5
	p.clockPercent = []int{80, 80, 100, 120, 120}
	p.operators, p.clients, p.thinkMean, p.keys = 0, 12, 20*time.Millisecond, 2
	p.faults = []fault{faultPartition}
	p.faultEvery = time.Second
}

// tuneForMembers changes the membership constantly, and uses the real store for its member table.
func tuneForMembers(p *profile) {
	p.realStore = true
	p.operators, p.changeMean = 2, 500*time.Millisecond
	for i := range p.changeWeights {
		p.changeWeights[i] = 1
	}
	p.changeWeights[changeGrow], p.changeWeights[changePromote] = 3, 3
	p.faults = []fault{faultCrash, faultWipe, faultPartition, faultCampaign}
	p.faultEvery = time.Second
}

// tuneForLearners makes learners fall behind, and promotes them.
func tuneForLearners(p *profile) {
	tuneForMembers(p)
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.changeWeights = [numChanges]int{changeGrow: 2, changePromote: 8, changeDemote: 2}
	p.clients, p.thinkMean = 8, 20*time.Millisecond
	p.faults = []fault{faultPause, faultPartition, faultOneWay}
	p.faultEvery = 300 * time.Millisecond
}

// tuneForLeaving shrinks the group while members crash and are partitioned.
func tuneForLeaving(p *profile) {
	tuneForMembers(p)
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.changeWeights = [numChanges]int{
		changeGrow: 2, changePromote: 2, changeShrink: 2, changeRemove: 2, changeRemoveLead: 2,
		changeReplace: 2,
	}
	p.faults = []fault{faultCrash, faultCrashLeader, faultPartition}
}

// tuneForLoss makes the group lose all machines but one.
func tuneForLoss(p *profile) {
	tuneForMembers(p)
	p.lossAt = faultTime / 2
}

// tuneForPipelining keeps three members busy, with disks that are slow compared to the network.
func tuneForPipelining(p *profile) {
	p.members, p.clockPercent, p.farDelays = 3, []int{100, 100, 100}, nil
	p.realStore, p.watchers, p.holders, p.users = false, 0, 0, false
	p.pipelineFrom, p.clients, p.thinkMean = 0, 8, 40*time.Millisecond
	p.delayMax, p.syncMax = 10*time.Millisecond, 20*time.Millisecond
}

// tuneForTenants enables quotas and attribution, with few enough faults that writes succeed.
func tuneForTenants(p *profile) {
	p.realStore, p.tenants = true, true
	p.faults, p.faultEvery = []fault{faultCrash, faultPartition}, 2*time.Second
}

// tuneForAutopilot wipes members often, and leaves membership changes mostly to autopilot.
func tuneForAutopilot(p *profile) {
	p.realStore, p.tenants, p.autopilot, p.lossAt = true, true, true, 0
	p.operators, p.changeMean = 1, 5*time.Second
	p.changeWeights = [numChanges]int{changeRewrite: 1}
	p.faults, p.faultEvery = []fault{faultCrash, faultWipe, faultWipe, faultCampaign}, time.Second
}
