package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/recovery"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/replica/archive"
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
		Bootstrap: c.Bootstrap, BootstrapExpect: c.BootstrapExpect,
		SkipDivergenceCheck: c.SkipDivergenceCheck,
		Witness:             c.Witness, WitnessProvider: c.WitnessProvider,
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

// archiveCheckTimeout limits checkNoEarlierGroup.
const archiveCheckTimeout = 30 * time.Second

// checkNoEarlierGroup rejects a bootstrap if the archive shows that the group has existed. Its
// volume may only be unmounted, and an empty group would acknowledge writes that then vanish.
func (m *Member) checkNoEarlierGroup() error {
	if m.cfg.Archive == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, archiveCheckTimeout)
	defer cancel()
	store := m.cfg.Archive.Store
	empty, err := archive.IsEmpty(ctx, store)
	if err != nil {
		return fmt.Errorf("failed to check %s for the backup of an earlier group: %w: make the "+
			"archive readable before you bootstrap a group", store, err)
	}
	if !empty {
		return fmt.Errorf("%s is empty, but %s has the backup of an earlier group: mount the "+
			"data volume, join that group, restore the archive on one member, or give a new group "+
			"its own backup location", m.dir.Path(), store)
	}
	return nil
}
