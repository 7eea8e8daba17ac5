package discovery

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// Mover commits new addresses; see membership.Manager.
type Mover interface {
	Move(ctx context.Context, moved func(*hoststate.MemberTable) []hoststate.Peer) error
}

// runAddressUpdates commits the addresses of members that have moved.
func (t *Tracker) runAddressUpdates(mover Mover) {
	backoff := wait.Backoff{Min: probe.PollInterval / 4, Max: maxProbeBackoff}
	for {
		t.recordMoves(mover)
		select {
		case <-t.learned:
			backoff.Reset()
		case <-time.After(backoff.Next()):
		case <-t.ctx.Done():
			return
		}
	}
}

// recordMoves commits each new address at which this member reaches a peer. A member's own address
// is left to its peers, because only they can verify it, unless it is the only voter.
func (t *Tracker) recordMoves(mover Mover) {
	if len(t.unrecordedAddresses()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, 3*probe.CallTimeout)
	defer cancel()
	var set []hoststate.Peer
	err := mover.Move(ctx, func(b *hoststate.MemberTable) []hoststate.Peer {
		set = nil
		moved := t.unrecordedAddresses()
		for _, p := range b.Peers {
			address, ok := moved[p.ID]
			if ok && (p.ID == t.cfg.Self.ID || t.cfg.Client.Advertises(ctx, p.ID, address)) {
				p.Address = address
				set = append(set, p)
			}
		}
		return set
	})
	if err != nil {
		t.cfg.Logger.Debug("failed to record new member addresses; retrying", "error", err)
		return
	}
	for _, p := range set {
		t.cfg.Logger.Info("recorded a member's new address", "name", p.Name, "address", p.Address)
	}
}

// unrecordedAddresses returns the addresses that recordMoves must consider.
func (t *Tracker) unrecordedAddresses() map[group.MemberID]string {
	b, latest := t.cfg.State.Members(), t.Latest()
	soleVoter := slices.Equal(t.cfg.State.Position().Config.Voters, []group.MemberID{t.cfg.Self.ID})
	maps.DeleteFunc(latest, func(id group.MemberID, address string) bool {
		p, known := b.Find(id)
		return !known || p.Address == address || id == t.cfg.Self.ID && !soleVoter
	})
	return latest
}

// AwaitOwnAddress gives the group time to record this member's new address. The wait is limited,
// because a member may have been added under another address than its own.
func (t *Tracker) AwaitOwnAddress(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, probe.CallTimeout)
	defer cancel()
	for t.cfg.State.Members().HasMoved(t.cfg.Self) && t.ctx.Err() == nil &&
		wait.For(ctx, probe.PollInterval/10) {
	}
}

// runAddressAnnouncements sends this member's new address to each peer in a join request, while the
// peers may run release 8451e20, which ignores the address in the handshake. Committing the address
// is not sufficient: such a peer cannot receive the entry if it responds to the old address.
func (t *Tracker) runAddressAnnouncements() {
	backoff := wait.Backoff{Min: probe.PollInterval, Max: maxProbeBackoff}
	done, logged := map[group.MemberID]bool{t.cfg.Self.ID: true}, make(map[group.MemberID]bool)
	for pending := true; pending && t.cfg.State.Versions().Level == 0 &&
		backoff.Wait(t.ctx); {
		pending = false
		for id, address := range t.Latest() {
			if done[id] {
				continue
			}
			_, all := t.cfg.State.Peers()
			staysLearner := slices.ContainsFunc(all, func(p hoststate.Peer) bool {
				return p.ID == t.cfg.Self.ID && p.Learner && !p.Promote
			})
			ctx, cancel := context.WithTimeout(t.ctx, probe.CallTimeout)
			err := transport.ErrNoAddress
			if !hoststate.IsUnknownAddress(address) && t.cfg.Client.RespondsAt(ctx, id, address) {
				err = t.cfg.Client.Join(ctx, t.cfg.Self, probe.At(address), staysLearner)
			}
			cancel()
			done[id], pending = err == nil, pending || err != nil
			if err != nil && !logged[id] {
				logged[id] = true
				t.cfg.Logger.Info("failed to announce this member's new address; retrying",
					"to", t.cfg.Self.Address, "asked", address,
					"error", status.Convert(err).Message())
			}
		}
	}
}
