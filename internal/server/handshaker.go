package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// handshaker decides which peers belong to this member's cluster, and stops the member if its peers
// show that it does not belong to theirs. The transport calls it, from any goroutine, and possibly
// before Open has returned.
type handshaker struct {
	cfg       *Config
	id        group.MemberID
	disk      string
	store     *store.Store
	histories *histories
	tasks     *supervisor.Supervisor
	// member may be called only by tasks, except for ServedFor.
	member interface {
		HasLeader() bool
		// ServedFor returns the time since the member became ready, or 0 if it is not.
		ServedFor() time.Duration
		HandleRemoved(by group.MemberID)
		Fail(reason error)
	}

	// initial is nil if it is unknown or irrelevant. It is set before the transport starts.
	initial *initialState
	// restored is like initial, for a member that began with a directory that etcdutl restored.
	restored *initialState
	startup  startupBarrier
	behind   leftBehindState
}

// newHandshaker must be called once the store is open.
func (s *Server) newHandshaker() *handshaker {
	return &handshaker{
		cfg: &s.cfg, id: s.id, disk: s.disk, store: s.store, histories: &s.histories,
		tasks: s.tasks, member: internals{s},
	}
}

// Start is the handshaker's supervisor.Component.
func (h *handshaker) Start(tasks *supervisor.Supervisor) {
	if len(h.startup.awaited()) > 0 {
		tasks.Go(func(ctx context.Context) {
			h.startup.run(ctx, h.cfg.electionTimeout(), h.cfg.Logger)
		})
	}
}

// admit decides whether to accept a peer's handshake. The error includes a remedy.
func (h *handshaker) admit(g transport.Greeting) error {
	table := h.store.MemberTable()
	from, knows := g.From, g.Knows
	if g.Again {
		knows = math.MaxUint64
	} else if err := h.checkLineage(table, g); err != nil {
		return err
	}
	err := table.Admit(from, g.Disk, knows)
	switch {
	case errors.Is(err, store.ErrMemberRemoved) && h.store.DurableIndex() < table.ConfigIndex:
		return nil // a power loss could still undo the removal, and the peer's vote would be needed
	case errors.Is(err, store.ErrMemberRemoved):
		return fmt.Errorf("%w: member %s was removed from the cluster", transport.ErrRemoved, from)
	case errors.Is(err, store.ErrMemberWiped):
		return wiped(from)
	case err != nil:
		return fmt.Errorf("member %s is not in the cluster: add it with kvorum member add, then "+
			"start it with --join or --initial-cluster-state existing", from)
	}
	if g.Again {
		return nil
	}
	if err := h.checkPeerLevel(g); err != nil {
		return err
	}
	if err := h.CheckInitialState(from, g.Began); err != nil {
		return err
	}
	return h.startup.markArrived(from)
}

// diskOf returns the disk ID registered for a member, or "" if it has none yet.
func (h *handshaker) diskOf(id group.MemberID) string {
	m, _ := h.store.MemberTable().Lookup(id)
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
func (h *handshaker) checkOwnDisk(by group.MemberID, disk string) error {
	if disk == h.disk {
		return nil
	}
	err := wiped(h.id)
	h.handleRejection(by, err)
	return err
}

// handleRejection handles a peer's rejection of this member.
func (h *handshaker) handleRejection(by group.MemberID, err error) {
	if errors.Is(err, transport.ErrLeftBehind) {
		h.leftBehind(by, err)
		return
	}
	wiped, removed := errors.Is(err, transport.ErrWiped), errors.Is(err, transport.ErrRemoved)
	if !wiped && !removed {
		return
	}
	h.tasks.GoWhenStarted(func() {
		if removed {
			// The replica counts these removal reports, and stops once its vote is no longer
			// needed.
			h.member.HandleRemoved(by)
			return
		}
		if !h.disputesDisk(by) {
			h.member.Fail(fmt.Errorf("%w (reported by member %s): %w", ErrWiped, by, err))
		}
	})
}
