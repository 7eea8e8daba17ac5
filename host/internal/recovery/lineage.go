package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
)

// The checks in this file keep an old group and its successor from running side by side.

// ErrHasQuorum is documented as host.ErrHasQuorum.
var ErrHasQuorum = errors.New("the group still has a quorum")

// ErrLeftBehind is documented as host.ErrLeftBehind.
var ErrLeftBehind = errors.New("the group was re-created without this member")

// Member describes the local member.
type Member struct {
	Self hoststate.Peer
	Dir  *datadir.Dir
	// Identity is the member's copy of its identity file.
	Identity *datadir.Identity
	// Join lists further addresses at which other members may run.
	Join   []string
	Client *probe.Client
	Logger *slog.Logger
}

// sighting is what a probe found at a peer's address. It is zero if nothing responded.
type sighting struct {
	present   bool // the peer runs in this member's group
	successor bool // the address belongs to a group that replaced this member's group
	// leader and members are the view of the responding member, in whichever group it is.
	leader  group.MemberID
	members []*hostpb.Member
	// viewErr is set if a member of another group responded, but did not return its view.
	viewErr error
}

// survey queries the addresses of peers concurrently. It skips this member's own address.
func (m *Member) survey(ctx context.Context, peers []hoststate.Peer) []sighting {
	ctx, cancel := context.WithTimeout(ctx, probe.CallTimeout)
	defer cancel()
	pinned := metadata.AppendToOutgoingContext(ctx, hostpb.GroupKey,
		strconv.FormatUint(m.Identity.Cluster, 16))
	out := make([]sighting, len(peers))
	var all sync.WaitGroup
	for i, p := range peers {
		if p.Address == m.Self.Address {
			continue
		}
		all.Go(func() {
			_ = m.Client.Call(probe.At(p.Address), func(c hostpb.HostClient) error {
				var trailer metadata.MD
				hello, _ := c.Hello(pinned, &hostpb.HelloRequest{}, grpc.Trailer(&trailer))
				view, err := c.Members(ctx, &hostpb.MembersRequest{})
				out[i] = sighting{
					present:   group.MemberID(hello.GetId()) == p.ID,
					successor: len(trailer.Get(hostpb.RestoredKey)) > 0,
					leader:    group.MemberID(view.GetLeader()), members: view.GetMembers(),
				}
				if len(trailer.Get(hostpb.GroupKey)) > 0 {
					out[i].viewErr = err // Config.Authorize applies to Members, but not to Hello
				}
				return nil
			})
		})
	}
	all.Wait()
	return out
}

// checkQuorumLost rejects ForceNewCluster if the group can elect a leader or was already replaced.
func (m *Member) checkQuorumLost(
	ctx context.Context, config group.Configuration, peers []hoststate.Peer,
) error {
	running, hasLeader := []group.MemberID{m.Self.ID}, false
	var names []string
	peers = m.locate(ctx, peers)
	for i, s := range m.survey(ctx, peers) {
		if s.successor {
			return m.leftBehindError(peers[i])
		}
		if s.present {
			running, names = append(running, peers[i].ID), append(names, peers[i].Name)
			// The leader may be a member that this one has not heard of.
			hasLeader = hasLeader || s.leader == peers[i].ID ||
				s.leader != 0 && !config.Contains(s.leader)
		}
	}
	majority := func(voters []group.MemberID) bool {
		down := slices.DeleteFunc(slices.Clone(voters),
			func(id group.MemberID) bool { return slices.Contains(running, id) })
		return len(voters) == 0 || 2*len(down) < len(voters)
	}
	if hasLeader || len(names) > 0 && majority(config.Voters) && majority(config.VotersOutgoing) {
		return fmt.Errorf("%w (running: %s): start this member without --force-new-cluster, or "+
			"stop those members first", ErrHasQuorum, strings.Join(names, ", "))
	}
	return nil
}

// checkAddressUnused rejects a restore if a group with a leader expects a member at this member's
// address. That happens if a member loses its disk while a restore flag is still in its unit file.
// A group in m.Join may also list the member by name, because addresses can change.
func (m *Member) checkAddressUnused(ctx context.Context, peers []hoststate.Peer) error {
	wasHere := slices.ContainsFunc(peers, func(p hoststate.Peer) bool {
		return p.Address == m.Self.Address
	})
	peers = slices.Clone(peers)
	for _, address := range m.Join {
		peers = append(peers, hoststate.Peer{Address: address})
	}
	for i, s := range m.survey(ctx, peers) {
		inJoin := slices.Contains(m.Join, peers[i].Address)
		if s.viewErr != nil && (wasHere || inJoin) {
			return fmt.Errorf("failed to check whether the group at %s has a quorum (%w): to "+
				"rejoin it, delete %s and add this member instead of restoring; to replace it, "+
				"stop its members first", peers[i].Address, s.viewErr, m.Dir.Path())
		}
		here := slices.IndexFunc(s.members, func(p *hostpb.Member) bool {
			return p.GetAddress() == m.Self.Address || inJoin && p.GetName() == m.Self.Name
		})
		if here >= 0 && s.leader != 0 && s.leader != group.MemberID(s.members[here].GetId()) {
			return fmt.Errorf("%w, and has a member at %s: to rejoin it, delete %s and start this "+
				"member with --join %s instead of restoring; to replace it, stop its members first",
				ErrHasQuorum, s.members[here].GetAddress(), m.Dir.Path(), peers[i].Address)
		}
	}
	return nil
}

func (m *Member) leftBehindError(by hoststate.Peer) error {
	return fmt.Errorf("%w, according to the member at %s: to rejoin, move %s away and start this "+
		"member with --join %[2]s and without --raft_bootstrap or --force-new-cluster",
		ErrLeftBehind, by.Address, m.Dir.Path())
}

// locate returns peers with the addresses at which they respond now, as far as those are in
// m.Join or are recorded for another peer. It is for a member whose replica is not running.
func (m *Member) locate(ctx context.Context, peers []hoststate.Peer) []hoststate.Peer {
	peers = slices.Clone(peers)
	addresses := slices.Clone(m.Join)
	for _, p := range peers {
		addresses = append(addresses, p.Address)
	}
	addresses = slices.DeleteFunc(addresses, func(address string) bool {
		return address == m.Self.Address || hoststate.IsUnknownAddress(address)
	})
	var mu sync.Mutex
	m.Client.HelloAll(ctx, addresses, func(r probe.Result) {
		mu.Lock()
		defer mu.Unlock()
		i := slices.IndexFunc(peers, func(p hoststate.Peer) bool { return p.ID == r.ID() })
		if i >= 0 {
			peers[i].Address = r.Advertised()
		}
	})
	return peers
}
