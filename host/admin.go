package host

import (
	"context"
	"fmt"
	"slices"
	"strings"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/membership"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/api/raftadmin"
	"github.com/kvorum/kvorum/replica"
)

// admin adapts a Member to the RaftAdmin service. Member.authorize has already permitted its calls.
type admin struct{ m *Member }

var _ raftadmin.Member = admin{}

func (a admin) RequireAdmin(context.Context) error { return nil }

func (a admin) ID() MemberID { return a.m.id }

func (a admin) Done() <-chan struct{} { return a.m.ctx.Done() }

func (a admin) Table() raftadmin.Table {
	if a.m.replicaOrNil() == nil {
		return raftadmin.Table{}
	}
	index, all := a.m.state.Peers()
	t := raftadmin.Table{ConfigIndex: index}
	for _, p := range all {
		t.Rows = append(t.Rows, raftadmin.Row{
			ID: p.ID, Name: p.Name, PeerURLs: []string{a.m.client.URL(p.Address)},
			IsLearner: p.Learner, AutoPromote: p.Promote,
		})
	}
	return t
}

func (a admin) LeaderChanged() (MemberID, <-chan struct{}) {
	r := a.m.replicaOrNil()
	if r == nil {
		return 0, a.m.started
	}
	return r.LeaderChanged()
}

func (a admin) State(ctx context.Context) (raftadmin.State, error) {
	r := a.m.replicaOrNil()
	if r == nil {
		return raftadmin.State{}, nil
	}
	extra := make(map[string]string)
	if err := a.m.Divergence(); err != nil {
		extra["divergence"] = err.Error()
	}
	for _, p := range a.m.Progress(ctx) {
		extra["peer_"+p.Name] = p.summary()
	}
	return raftadmin.State{Status: r.Status(), LogStatus: r.LogStatus(), Extra: extra}, nil
}

func (a admin) VerifyLeader(ctx context.Context) error {
	r := a.m.replicaOrNil()
	if r == nil || r.Leadership().Role != replica.Leader {
		return raftadmin.ErrNotLeader
	}
	before := r.Leadership().Term
	if _, err := r.Read(ctx); err != nil {
		return err
	}
	// A member that is the leader in the same term before and after was the leader throughout.
	if now := r.Leadership(); now.Role != replica.Leader || now.Term != before {
		return raftadmin.ErrNotLeader
	}
	return nil
}

func (a admin) Barrier(ctx context.Context) (Index, error) {
	r, err := a.m.awaitGroup(ctx)
	if err != nil {
		return 0, err
	}
	return r.Read(ctx)
}

func (a admin) Flush(ctx context.Context) error {
	r, err := a.m.awaitGroup(ctx)
	if err != nil {
		return err
	}
	if r.LogStatus().Durable >= r.Status().Applied {
		return raftadmin.ErrNothingNew
	}
	return r.Flush(ctx)
}

func (a admin) TransferLeadership(ctx context.Context, to MemberID) error {
	r := a.m.replicaOrNil()
	if r == nil || r.Leadership().Role != replica.Leader {
		return raftadmin.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := r.TransferLeadership(ctx, to)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", raftadmin.ErrTransferTimeout, err)
	}
	return err
}

// maxAwaitErrorBytes limits an error in the response of Await. By default, a gRPC client accepts
// messages of up to 4 MiB.
const maxAwaitErrorBytes = 4<<20 - 256

// ApplyLog proposes a raw command. A rejection by the state machine is returned as the error.
func (a admin) ApplyLog(ctx context.Context, data []byte) (Index, error) {
	_, at, err := a.m.ProposeIndexed(ctx, data)
	if r, ok := err.(*Rejected); ok {
		return 0, &Rejected{Code: r.Code, Text: shorten(r.Text, maxAwaitErrorBytes)}
	}
	if err != nil {
		return 0, err
	}
	return at, nil
}

// HasNewID implements raftadmin.Member.
func (a admin) HasNewID(ctx context.Context, r raftadmin.Row) bool {
	found := a.m.client.Hello(ctx, probe.At(plainAddress(r)))
	return found.Hello.GetName() == r.Name && found.ID() != r.ID
}

// Change applies a membership change planned by the service, one step at a time.
func (a admin) Change(ctx context.Context, c raftadmin.Change) (raftadmin.Table, error) {
	err := a.change(ctx, c)
	return a.Table(), err
}

func (a admin) change(ctx context.Context, c raftadmin.Change) error {
	for _, r := range c.New {
		if _, err := a.m.add(ctx, c.If, r.Name, plainAddress(r), r.AutoPromote); err != nil {
			return err
		}
	}
	if _, err := a.m.awaitGroup(ctx); err != nil {
		return err
	}
	b := a.m.state.Members()
	for _, r := range c.Set {
		p, known := b.Find(r.ID)
		if !known {
			return replica.ErrConfigChanged
		}
		p.Address, p.Promote = plainAddress(r), r.AutoPromote
		update := membership.Change{Set: []hoststate.Peer{p}}
		if err := a.m.membership.Reconfigure(ctx, c.If, update); err != nil {
			return err
		}
	}
	if len(c.Learn)+len(c.Remove) == 0 {
		return nil
	}
	var set []hoststate.Peer
	for _, id := range c.Learn {
		if p, _ := b.Find(id); p.Promote { // earlier releases may have set it on a voter
			p.Promote = false
			set = append(set, p)
		}
	}
	return a.m.membership.Reconfigure(ctx, c.If, membership.Change{
		Set: set, Learn: c.Learn, Remove: c.Remove, Force: c.Force,
	})
}

// plainAddress returns the peer URL of member r without its scheme, as host:port.
func plainAddress(r raftadmin.Row) string {
	if len(r.PeerURLs) != 1 {
		return strings.Join(r.PeerURLs, ",") // not a valid address, so the caller rejects it
	}
	_, address, _ := strings.Cut(r.PeerURLs[0], "://")
	return address
}

func (a admin) Status(err error) error { return asStatus(err) }

// leaderHealth publishes leadership in the health service under all configured names. The
// application's names are set first, so that a client that was routed here by LeaderHealth finds
// them already set.
type leaderHealth struct{ m *Member }

func (h leaderHealth) SetServingStatus(_ string, s healthpb.HealthCheckResponse_ServingStatus) {
	for _, name := range append(slices.Clone(h.m.cfg.LeaderHealth), LeaderHealth) {
		h.m.health.SetServingStatus(name, s)
	}
}
