package host

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/kvorum/kvorum/replica/transport"
)

// newTransport returns the Raft transport, which accepts connections once the replica opens.
func (m *Member) newTransport() *transport.GRPC {
	memory := m.cfg.memoryLimits()
	return transport.NewGRPC(transport.Config{
		Self: m.id, Cluster: m.identity.Cluster, Listeners: []net.Listener{m.peerListener()},
		ClientTLS: m.client.TLS, Admit: m.admit, Refused: m.handleRejection,
		Began: m.upgrades.Announcement, Strayed: m.handleForeignPeer, Name: m.cfg.ID,
		NameOf:  func(id MemberID) string { return m.state.Members().NameOf(id) },
		Knows:   func() (Index, string) { return m.state.Position().ConfigIndex, "" },
		Address: m.cfg.Address, Register: m.registerPeerServices,
		QueueBytes: int(min(memory.queueBytes, transport.DefaultQueueBytes)),
		StateSends: memory.snapshotSends,
		Logger:     m.cfg.Logger, Dial: m.dialPeer, Advice: transport.Advice{
			OtherCluster: "another group has a member on record at this address; this ends when " +
				"that member starts at its new address: if it is gone, remove it from its group",
			OtherMember: "the group has a different member on record at this address; this ends " +
				"when that member starts at its new address or is replaced: if it is gone, " +
				"remove it",
		},
	})
}

// peerMark is the prefix of connections that carry Raft traffic. Neither HTTP nor TLS starts with a
// zero byte.
const peerMark = "\x00kvorum-peer\n"

func (m *Member) dialPeer(ctx context.Context, address string) (net.Conn, error) {
	conn, err := m.cfg.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte(peerMark)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// admit decides whether to accept a peer's handshake.
func (m *Member) admit(g transport.Greeting) error {
	if err := m.checkMember(g); err != nil {
		return err
	}
	m.contacts.record(g.From)
	if err := m.upgrades.Admit(g); err != nil {
		return err
	}
	return m.addresses.Admit(g)
}

// checkMember rejects a peer that is not in the group.
func (m *Member) checkMember(g transport.Greeting) error {
	b := m.state.Members()
	if _, known := b.Find(g.From); known {
		return nil
	}
	pos := m.state.Position()
	if len(b.Peers) == 0 || pos.Config.Contains(g.From) {
		return nil // the table is incomplete, but the group ID matched
	}
	for _, id := range b.Removed {
		if id != g.From {
			continue
		}
		if m.state.DurableIndex() < pos.ConfigIndex {
			// a power loss could still undo the removal, and the peer's vote would be needed
			return nil
		}
		return fmt.Errorf("%w: member %s was removed from the group", transport.ErrRemoved, id)
	}
	if g.Again || g.Knows > pos.ConfigIndex {
		return nil // the peer was added while this member lagged, and may be the leader
	}
	return fmt.Errorf("%w: member %s is not in this member's view of the group",
		transport.ErrNotYet, g.From)
}

// handleRejection handles a peer's rejection of this member.
func (m *Member) handleRejection(by MemberID, err error) {
	if errors.Is(err, transport.ErrRefused) {
		m.checkLeftBehind(by)
	}
	if !errors.Is(err, transport.ErrRemoved) {
		return
	}
	go func() { // asynchronous: it can close the transport, which is our caller
		if r, err := m.await(m.ctx); err == nil {
			r.HandleRemoved(by)
		}
	}()
}

// secondGroupMark is stored in the data directory of a member that bootstrapped a second group. The
// text must not change.
const secondGroupMark = "beside another group"

// handleForeignPeer is called when a member of another group connects. If this member has just
// bootstrapped a group and is still alone in it, it has probably lost its data directory. It stops,
// because clients would otherwise alternate between the two groups.
func (m *Member) handleForeignPeer() {
	if m.bootstrapped && len(m.state.Members().Peers) == 1 {
		m.secondGroup.Store(true)
		m.cancel()
	}
}

func (m *Member) secondGroupError() error {
	return fmt.Errorf("%w: if this member lost its data, delete %s and restart it without "+
		"--raft_bootstrap and with --join and the addresses of the other members; to create a "+
		"new group instead, stop the old group's members first, and delete that directory too",
		ErrSecondGroup,
		m.dir.Path())
}
