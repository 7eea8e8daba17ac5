package handshake

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// Store is the part of store.Store that this package uses.
type Store interface {
	DurableIndex() group.Index
	Hash() uint64
	Keys() int
	Position() group.Position
}

// Handshaker decides which peers belong to this member's cluster, and stops the member if its peers
// show that it does not belong to theirs. The transport calls it, from any goroutine, and possibly
// before member.Open has returned.
type Handshaker struct {
	// Local has no engine until the tasks have started.
	Local     *local.Member
	Store     Store
	Histories *Histories
	Tasks     *supervisor.Supervisor
	// FS, DataDir and AdvertiseClientURLs are those of member.Config.
	FS                  vfs.FS
	DataDir             string
	AdvertiseClientURLs []string
	// PeerIsAhead receives the greeting of a peer that has a newer configuration.
	PeerIsAhead func(transport.Greeting)
	// ReleaseOf queries a peer for its Kvorum release.
	ReleaseOf func(context.Context, group.MemberID) (string, error)

	// initial is nil if it is unknown or irrelevant. It is set before the transport starts.
	initial *initialState
	// restored is like initial, for a member that began with a directory that etcdutl restored.
	restored *initialState
	startup  startupBarrier
	behind   leftBehindState
	foreign  foreignPeers
	releases releases
	// behindEmpty replaces behind until the member has data.
	behindEmpty leftBehindState
	// mismatched has the group.MemberID of each peer whose last handshake showed another initial
	// state. Entries do not expire, because such a peer exits.
	mismatched sync.Map
}

// Configure makes a transport call the Handshaker, and announce this member's peer URLs.
func (h *Handshaker) Configure(c *transport.Config, peerURLs []string) {
	c.Disk, c.Level, c.Address = h.Local.Disk(), level.Max, strings.Join(peerURLs, " ")
	c.Knows, c.Began, c.DiskOf = h.configAndLineage, h.EncodeInitialState, h.diskOf
	c.Admit, c.Sought, c.Refused = h.admit, h.checkOwnDisk, h.handleRejection
}

// Start is the Handshaker's supervisor.Component.
func (h *Handshaker) Start(tasks *supervisor.Supervisor) {
	if len(h.startup.awaited()) > 0 {
		tasks.Go(func(ctx context.Context) {
			h.startup.run(ctx, h.Local.ElectionTimeout(), h.Local.Logger)
		})
	}
}

// admit decides whether to accept a peer's handshake. The error includes a remedy.
func (h *Handshaker) admit(g transport.Greeting) error {
	table := h.Local.MemberTable()
	from, knows := g.From, g.Knows
	if g.Again {
		knows = math.MaxUint64
	} else if err := h.checkLineage(table, g); err != nil {
		return err
	}
	err := table.Admit(from, g.Disk, knows)
	switch {
	case errors.Is(err, store.ErrMemberRemoved) && h.Store.DurableIndex() < table.ConfigIndex:
		return nil // a power loss could still undo the removal, and the peer's vote would be needed
	case errors.Is(err, store.ErrMemberRemoved):
		return fmt.Errorf("%w: member %s was removed from the cluster", transport.ErrRemoved, from)
	case errors.Is(err, store.ErrMemberWiped):
		return wiped(from)
	case err != nil && h.joinedFormerCluster(table, g):
		return fmt.Errorf("%w: member %s had not received any data before the recovery: run "+
			"\"kvorum set-aside DIR\", and start it with --join", transport.ErrLeftBehind, from)
	case err != nil && len(table.Rows) == 1:
		return fmt.Errorf("member %s is not in the cluster, which has a single member: add it "+
			"with kvorum member add, then start it with --join; to bootstrap a new cluster "+
			"instead, stop all members, and start them with empty data directories", from)
	case err != nil:
		return fmt.Errorf("member %s is not in the cluster: add it with kvorum member add, then "+
			"start it with --join or --initial-cluster-state existing", from)
	}
	if err := h.checkRelease(g); err != nil || g.Again {
		return err
	}
	if err := h.checkPeerLevel(g); err != nil {
		return err
	}
	if err := h.CheckInitialState(from, g.Began); err != nil {
		return err
	}
	if g.Knows > table.ConfigIndex {
		h.PeerIsAhead(g)
	}
	return h.startup.markArrived(from)
}

// diskOf returns the disk ID registered for a member, or "" if it has none yet.
func (h *Handshaker) diskOf(id group.MemberID) string {
	m, _ := h.Local.MemberTable().Lookup(id)
	return m.Disk
}

// wiped returns the error for a member whose disk ID differs from the registered one.
func wiped(id group.MemberID) error {
	return fmt.Errorf("%w: the data directory of member %s is not the one registered with the "+
		"cluster: check its data directory, and that its volume is mounted. If the data is lost, "+
		"run kvorum member remove %s, then kvorum member add with its peer URL, and start it with "+
		"an empty --data-dir", transport.ErrWiped, id, id)
}

// checkOwnDisk receives the disk ID that a peer has registered for this member. After a mismatch,
// a member that has no entries of its own has lost its data directory, and stops immediately.
func (h *Handshaker) checkOwnDisk(by group.MemberID, disk string) error {
	if disk == h.Local.Disk() {
		return nil
	}
	err := wiped(h.Local.ID())
	h.handleRejection(by, err)
	return err
}

// handleRejection handles a peer's rejection of this member.
func (h *Handshaker) handleRejection(by group.MemberID, err error) {
	h.foreign.record(by, err)
	if strings.Contains(err.Error(), ErrInitialStateMismatch.Error()) { // sent only as text
		h.mismatched.Store(by, true)
	}
	if errors.Is(err, transport.ErrLeftBehind) {
		h.leftBehind(by, err)
		return
	}
	wiped, removed := errors.Is(err, transport.ErrWiped), errors.Is(err, transport.ErrRemoved)
	if !wiped && !removed {
		return
	}
	h.Tasks.GoWhenStarted(func() {
		if removed {
			// The replica counts these removal reports, and stops once its vote is no longer
			// needed.
			h.Local.HandleRemoved(by)
			return
		}
		if h.disputesDisk(by) {
			return
		}
		err := fmt.Errorf("%w (reported by member %s): %w", replica.ErrWiped, by, err)
		if h.IsNewCluster() && h.InitialRevision() > 1 {
			err = fmt.Errorf("this member was restored, but member %s still has the old cluster's "+
				"data: to complete the restore, restore every member with a new "+
				"--initial-cluster-token. Otherwise: %w", by, err)
		}
		h.Local.Fail(err)
	})
}

// checkPeerLevel rejects a peer whose release does not support the cluster's feature level.
func (h *Handshaker) checkPeerLevel(g transport.Greeting) error {
	if featureLevel := h.Local.FeatureLevel(); g.Level < featureLevel {
		return fmt.Errorf("the cluster is at feature level %d, but the Kvorum release of member "+
			"%s supports only level %d: run the release that the other members run",
			featureLevel, g.From, g.Level)
	}
	return nil
}

// disputesDisk handles a peer's claim that this member has lost its data directory. A member whose
// log has entries got them from a cluster that accepted its disk. The peer then belongs to another
// cluster, and must not stop this member (invariant R63). disputesDisk reports whether that is so.
//
// The entries of a sole member prove nothing: the first member of a cluster that has grown elects
// itself as soon as it starts with an empty directory. That does not apply after a recovery.
func (h *Handshaker) disputesDisk(by group.MemberID) bool {
	own, table := h.Histories.Own(), h.Local.MemberTable()
	recovered := table.Lineage != "" && !table.IsRehearsal()
	if own == nil || !own.HasEntries() || len(table.Rows) < 2 && !recovered {
		return false
	}
	if h.Histories.dispute(by) {
		h.Local.Logger.Error("a peer belongs to another installation with the same flags; not "+
			"replicating to or from it. Both members keep their data: decide which to use with "+
			"\"kvorum conflict\"", "peer", by.String())
	}
	return true
}
