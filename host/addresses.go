package host

// A member can restart at any address. The group settles in three steps:
//
//  1. A member that is not connected to a peer probes all addresses that it can find.
//  2. The handshake of each Raft connection has the caller's address, so one reachable side is
//     enough to connect both directions.
//  3. Once there is a quorum, a member that has reached a peer at a new address commits it.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/transport"
)

const (
	// maxProbeBackoff is the maximum delay between attempts to find a peer or record its address.
	maxProbeBackoff = 2 * time.Second
	// isolationWarnDelay is how long a member that has moved searches before it logs a warning.
	isolationWarnDelay = 10 * time.Second
)

// admitAndLearn admits a peer as admitSupported does, and notes its address.
func (m *Member) admitAndLearn(g transport.Greeting) error {
	err := m.admitSupported(g)
	if err == nil {
		err = m.checkNotDuplicate(g)
	}
	if err == nil && g.Address != "" {
		m.addresses.learn(g.From, g.Address)
	}
	return err
}

// nameOf returns a member's name. For a member that has just been removed it returns the ID,
// because a peer takes an empty name for a possible match.
func (m *Member) nameOf(id MemberID) string {
	p, _ := m.state.records().members().find(id)
	return cmp.Or(p.Name, id.String())
}

// addressService serves Members on the Raft connections. It returns the latest addresses, committed
// or not, so that two members that have both moved find each other through a third.
type addressService struct {
	hostpb.UnimplementedHostServer
	m *Member
}

func (m *Member) registerAddressService(r grpc.ServiceRegistrar) {
	hostpb.RegisterHostServer(r, addressService{m: m})
	m.witness.Register(r)
}

func (s addressService) Members(
	context.Context, *hostpb.MembersRequest,
) (*hostpb.MembersResponse, error) {
	resp := &hostpb.MembersResponse{}
	for id, address := range s.m.addresses.latest() {
		resp.Members = append(resp.Members, &hostpb.Member{Id: uint64(id), Address: address})
	}
	return resp, nil
}

// runPeerSearch looks for the peers to which this member is not connected.
func (m *Member) runPeerSearch() {
	backoff := retry.Backoff{Min: pollInterval, Max: maxProbeBackoff}
	warn := time.AfterFunc(isolationWarnDelay, m.warnIfIsolated)
	defer warn.Stop()
	for backoff.Wait(m.ctx) {
		connected, missing := m.peersByConnection()
		if len(missing) == 0 && len(connected) > 0 || len(m.Members()) == 1 {
			backoff.Reset()
			continue
		}
		m.probeAddresses(m.candidateAddresses(connected), func(r probeResult) {
			switch group := r.hello.GetCluster(); {
			case group == 0 || slices.Contains(connected, r.id()):
			case group == m.identity.Cluster:
				m.addresses.learn(r.id(), r.advertised())
			default:
				m.checkSuccessor(Peer{Name: r.hello.GetName(), Address: r.advertised()})
			}
		})
	}
}

func (m *Member) peersByConnection() (connected, missing []MemberID) {
	for id := range m.addresses.latest() {
		switch {
		case id == m.id:
		case m.transport.PeerStatus(id).Active():
			connected = append(connected, id)
		default:
			missing = append(missing, id)
		}
	}
	return connected, missing
}

// candidateAddresses returns the addresses at which a missing peer may be running: those in
// Config.Join, in the member table, and in the address books of the connected peers.
func (m *Member) candidateAddresses(connected []MemberID) []string {
	all := slices.Clone(m.cfg.Join)
	for _, p := range m.Members() {
		all = append(all, p.Address)
	}
	latest := m.addresses.latest()
	occupied := []string{m.cfg.Address}
	for _, id := range connected {
		occupied = append(occupied, latest[id])
		conn, err := m.transport.Conn(id)
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(m.ctx, peerCallTimeout)
		resp, _ := hostpb.NewHostClient(conn).Members(ctx, &hostpb.MembersRequest{})
		cancel()
		for _, p := range resp.GetMembers() {
			all = append(all, p.GetAddress())
		}
	}
	return slices.DeleteFunc(all, func(address string) bool {
		return isUnknownAddress(address) || slices.Contains(occupied, address)
	})
}

func (m *Member) warnIfIsolated() {
	if connected, missing := m.peersByConnection(); m.hasMoved() && len(connected) == 0 &&
		len(missing) > 0 {
		m.cfg.Logger.Warn("this member has a new address and cannot reach any other member; if "+
			"they have new addresses too, restart it with --join and those addresses",
			"address", m.cfg.Address)
	}
}

// runAddressUpdates commits the addresses of members that have moved.
func (m *Member) runAddressUpdates() {
	backoff := retry.Backoff{Min: pollInterval / 4, Max: maxProbeBackoff}
	for {
		m.recordMoves()
		select {
		case <-m.addresses.learned:
			backoff.Reset()
		case <-time.After(backoff.Next()):
		case <-m.ctx.Done():
			return
		}
	}
}

// recordMoves commits each new address at which this member reaches a peer. A member's own address
// is left to its peers, because only they can verify it, unless it is the only voter.
func (m *Member) recordMoves() {
	if len(m.unrecordedAddresses()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, 3*peerCallTimeout)
	defer cancel()
	var set []Peer
	err := m.change(ctx, func(b *memberTable, _ []Peer) (replica.Reconfiguration, []Peer, error) {
		set = nil
		moved := m.unrecordedAddresses()
		for _, p := range b.Peers {
			address, ok := moved[p.ID]
			if ok && (p.ID == m.id || m.advertises(ctx, p.ID, address)) {
				p.Address = address
				set = append(set, p)
			}
		}
		if len(set) == 0 {
			return replica.Reconfiguration{}, nil, errNoChange
		}
		return replica.Reconfiguration{}, m.withDisplaced(b, set...), nil
	})
	if err != nil {
		m.cfg.Logger.Debug("failed to record new member addresses; retrying", "error", err)
		return
	}
	for _, p := range set {
		m.cfg.Logger.Info("recorded a member's new address", "name", p.Name, "address", p.Address)
	}
}

// unrecordedAddresses returns the addresses that recordMoves must consider.
func (m *Member) unrecordedAddresses() map[MemberID]string {
	b, latest := m.state.records().members(), m.addresses.latest()
	soleVoter := slices.Equal(m.state.Position().Config.Voters, []MemberID{m.id})
	maps.DeleteFunc(latest, func(id MemberID, address string) bool {
		p, known := b.find(id)
		return !known || p.Address == address || id == m.id && !soleVoter
	})
	return latest
}

// advertises reports whether a member responds at address and has it as its Config.Address.
func (m *Member) advertises(ctx context.Context, id MemberID, address string) bool {
	r := m.hello(ctx, endpoint{address, address})
	return r.id() == id && r.hello.GetAddress() == address
}

// withDisplaced returns set, followed by new entries for the other members whose addresses set
// takes. All must change at once, because no two members may have the same address. The caller has
// verified the addresses in set.
func (m *Member) withDisplaced(b *memberTable, set ...Peer) []Peer {
	next := b.with(memberChange{Set: set})
	for _, p := range next.Peers {
		if slices.Contains(set, p) ||
			!slices.ContainsFunc(set, func(s Peer) bool { return s.Address == p.Address }) {
			continue
		}
		p.Address = p.ID.String() + unknownAddressSuffix
		if p.ID == m.id && !slices.ContainsFunc(next.Peers, func(other Peer) bool {
			return other.Address == m.cfg.Address
		}) {
			p.Address = m.cfg.Address
		}
		set = append(set, p)
	}
	return set
}

// hasMoved reports whether the group has a different address on record for this member.
func (m *Member) hasMoved() bool {
	p, known := m.state.records().members().find(m.id)
	return known && p.Address != m.cfg.Address
}

// awaitOwnAddress gives the group time to record this member's new address. The wait is limited,
// because a member may have been added under another address than its own.
func (m *Member) awaitOwnAddress(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	for m.hasMoved() && m.ctx.Err() == nil && retry.For(ctx, pollInterval/10) {
	}
}

// runAddressAnnouncements sends this member's new address to each peer in a join request, while the
// peers may run release 8451e20, which ignores the address in the handshake. Committing the address
// is not sufficient: such a peer cannot receive the entry if it responds to the old address.
func (m *Member) runAddressAnnouncements() {
	backoff := retry.Backoff{Min: pollInterval, Max: maxProbeBackoff}
	done, logged := map[MemberID]bool{m.id: true}, make(map[MemberID]bool)
	for pending := true; pending && m.state.records().features().Level == 0 &&
		backoff.Wait(m.ctx); {
		pending = false
		for id, address := range m.addresses.latest() {
			if done[id] {
				continue
			}
			_, all := m.table()
			ctx, cancel := context.WithTimeout(m.ctx, peerCallTimeout)
			err := transport.ErrNoAddress
			if !isUnknownAddress(address) && m.respondsAt(ctx, id, address) {
				err = m.sendJoin(ctx, endpoint{address, address},
					isLearner(all, m.id) && !m.awaitsPromotion())
			}
			cancel()
			done[id], pending = err == nil, pending || err != nil
			if err != nil && !logged[id] {
				logged[id] = true
				m.cfg.Logger.Info("failed to announce this member's new address; retrying",
					"to", m.cfg.Address, "asked", address, "error", status.Convert(err).Message())
			}
		}
	}
}
