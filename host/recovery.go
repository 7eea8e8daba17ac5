package host

import (
	"errors"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/recovery"
	"github.com/kvorum/kvorum/host/internal/storage"
)

// ErrHasQuorum is returned by Open, wrapped, if Config.ForceNewCluster or a restore would split a
// group that can still make progress.
var ErrHasQuorum = recovery.ErrHasQuorum

// ErrLeftBehind is the stop reason of a member whose group was replaced, through
// Config.ForceNewCluster or a restore, by one that does not include it.
var ErrLeftBehind = recovery.ErrLeftBehind

// prepareData restores a backup or forces a new group, if requested. Afterward the data directory
// is that of an ordinary member.
func (m *Member) prepareData() error {
	c := &m.cfg
	if err := c.applyArchiveFlags(m.identity.Complete); err != nil {
		return err
	}
	job := recovery.Job{
		Member: recovery.Member{
			Self: m.self(), Dir: m.dir, Identity: &m.identity, Join: c.Join, Client: &m.client,
			Logger: c.Logger,
		},
		FS: c.FS, SegmentBytes: c.Limits.SegmentBytes,
		OpenState: func() (storage.Machine, error) { return c.State.open(m.stateOptions()) },
		Kind:      kindOf(c.State), Recalled: c.State.origin().recalled,
		RestoreSnapshot: c.RestoreSnapshot, RestoreArchive: c.RestoreArchive,
		RestorePoint: c.RestorePoint, ForceNewCluster: c.ForceNewCluster,
		StrictRestore: c.StrictRestore,
		Bootstrap:     c.Bootstrap, BootstrapExpect: c.BootstrapExpect,
		StopOnDivergence: c.StopOnDivergence, SkipDivergenceCheck: c.SkipDivergenceCheck,
		Witness: c.Witness, WitnessProvider: c.WitnessProvider,
	}
	if err := job.Validate(); err != nil {
		return err
	}
	if err := errors.Join(job.Run(m.ctx), c.State.origin().discard()); err != nil {
		return err
	}
	hasLeader := func() bool { return m.Status().Leader != 0 }
	m.successor = recovery.NewSuccessorCheck(job.Member, c.electionTimeout(), hasLeader, m.cancel)
	return nil
}

// checkLeftBehind is called when a peer rejects this member. It checks in the background whether
// the peer belongs to a successor of this member's group.
func (m *Member) checkLeftBehind(by MemberID) {
	go func() {
		if _, err := m.await(m.ctx); err != nil {
			return
		}
		members := m.state.Members()
		if len(members.Peers) == 0 { // before the first snapshot
			for _, p := range m.invited {
				if MemberID(p.GetId()) == by {
					m.successor.Check(m.ctx,
						hoststate.Peer{Name: p.GetName(), Address: p.GetAddress()})
				}
			}
		} else if peer, known := members.Find(by); known {
			m.successor.Check(m.ctx, peer)
		}
	}()
}
