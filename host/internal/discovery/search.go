package discovery

import (
	"context"
	"slices"
	"time"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// runPeerSearch looks for the peers to which this member is not connected.
func (t *Tracker) runPeerSearch() {
	backoff := wait.Backoff{Min: probe.PollInterval, Max: maxProbeBackoff}
	warn := time.AfterFunc(isolationWarnDelay, t.warnIfIsolated)
	defer warn.Stop()
	for backoff.Wait(t.ctx) {
		connected, missing := t.peersByConnection()
		if len(missing) == 0 && len(connected) > 0 || len(t.cfg.State.Members().Peers) == 1 {
			backoff.Reset()
			continue
		}
		t.cfg.Client.HelloAll(t.ctx, t.candidateAddresses(connected), func(r probe.Result) {
			switch groupID := r.Hello.GetCluster(); {
			case groupID == 0 || slices.Contains(connected, r.ID()):
			case groupID == t.cfg.Group:
				t.Learn(r.ID(), r.Advertised())
			default:
				other := hoststate.Peer{Name: r.Hello.GetName(), Address: r.Advertised()}
				t.cfg.FoundOtherGroup(other)
			}
		})
	}
}

func (t *Tracker) peersByConnection() (connected, missing []group.MemberID) {
	for id := range t.Latest() {
		switch {
		case id == t.cfg.Self.ID:
		case t.cfg.Transport.PeerStatus(id).Active():
			connected = append(connected, id)
		default:
			missing = append(missing, id)
		}
	}
	return connected, missing
}

// candidateAddresses returns the addresses at which a missing peer may be running: those in
// Config.Join, in the member table, and in the address books of the connected peers.
func (t *Tracker) candidateAddresses(connected []group.MemberID) []string {
	all := slices.Clone(t.cfg.Join)
	for _, p := range t.cfg.State.Members().Peers {
		all = append(all, p.Address)
	}
	latest := t.Latest()
	occupied := []string{t.cfg.Self.Address}
	for _, id := range connected {
		occupied = append(occupied, latest[id])
		conn, err := t.cfg.Transport.Conn(id)
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(t.ctx, probe.CallTimeout)
		resp, _ := hostpb.NewHostClient(conn).Members(ctx, &hostpb.MembersRequest{})
		cancel()
		for _, p := range resp.GetMembers() {
			all = append(all, p.GetAddress())
		}
	}
	return slices.DeleteFunc(all, func(address string) bool {
		return hoststate.IsUnknownAddress(address) || slices.Contains(occupied, address)
	})
}

func (t *Tracker) warnIfIsolated() {
	connected, missing := t.peersByConnection()
	if t.cfg.State.Members().HasMoved(t.cfg.Self) && len(connected) == 0 && len(missing) > 0 {
		t.cfg.Logger.Warn("this member has a new address and cannot reach any other member; if "+
			"they have new addresses too, restart it with --join and those addresses",
			"address", t.cfg.Self.Address)
	}
}
