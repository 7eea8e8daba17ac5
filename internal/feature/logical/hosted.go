package logical

import (
	"context"
	"sync"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// hosted serves the requests of the root and of other machines for the local members.
type hosted struct {
	env
	catalog *catalog
	runners *runnerSet
}

// Positions implements Machine.Positions. A leader stays in its role for a while after it has lost
// its quorum, so each has to confirm a read.
func (h *hosted) Positions() map[uint64]bootstrap.ClusterPosition {
	all := make(map[uint64]bootstrap.ClusterPosition)
	leaders := make(map[uint64]*instance)
	for _, e := range h.catalog.view().sorted {
		if in := h.runners.instance(e.ID); in == nil {
			if dir, err := h.files.memberDir(e); dir != "" || err != nil {
				all[e.ID] = bootstrap.ClusterPosition{}
			}
		} else if p := in.position(); p.Index != 0 {
			all[e.ID] = p
			if in.Leadership().Role == replica.Leader && !h.catalog.isContested(e.ID) {
				leaders[e.ID] = in
			}
		}
	}
	ctx, cancel := context.WithTimeout(h.ctx, bootstrap.ProbeTimeout/3)
	defer cancel()
	var mu sync.Mutex
	var reads sync.WaitGroup
	for id, in := range leaders {
		reads.Go(func() {
			err := in.Barrier(ctx)
			mu.Lock()
			defer mu.Unlock()
			p := all[id]
			p.Quorum = err == nil
			all[id] = p
		})
	}
	reads.Wait()
	return all
}

func (in *instance) position() bootstrap.ClusterPosition {
	log := in.server.Monitor.LogPosition()
	p := bootstrap.ClusterPosition{
		Index: log.Index, Term: log.Term, Revision: log.Revision, ArchiveAhead: log.ArchiveAhead,
		Witness: log.Witness, WitnessVotes: log.WitnessVotes, History: log.History,
	}
	if p.Witness != nil {
		p.Member, p.Voters = in.ID(), make(map[group.MemberID]string)
		for _, m := range in.Members() {
			if !m.IsLearner {
				p.Voters[m.ID] = m.Name
			}
		}
	}
	return p
}
