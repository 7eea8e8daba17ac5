package members

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// PreferenceMethod is the method of the peer RPC service that PreferenceAgent.HandleOffer serves.
const PreferenceMethod = "OfferLeadership"

// offerRequest is the JSON request of PreferenceMethod.
type offerRequest struct {
	From     group.MemberID `json:"from"`
	Priority uint32         `json:"priority"`
}

// PreferenceMember is the member on which a PreferenceAgent runs. Its methods must be safe for
// concurrent use.
type PreferenceMember interface {
	ID() group.MemberID
	Ready() <-chan struct{}
	MemberTable() store.MemberTable
	IsCorrupt(id group.MemberID) bool
	// Connected reports whether a peer is reachable.
	Connected(id group.MemberID) bool
	Conn(id group.MemberID) (grpc.ClientConnInterface, error)
}

// PreferenceReplica is the part of replica.Member that a PreferenceAgent uses.
type PreferenceReplica interface {
	Status() replica.Status
	Leadership() core.Status
	Progress(ctx context.Context) ([]core.Progress, error)
	TransferLeadership(ctx context.Context, to group.MemberID) error
}

// PreferenceAgent sends a member's offers, and handles those of the others while the member is the
// leader. Its exported fields must be set before Start. Its methods are safe for concurrent use.
type PreferenceAgent struct {
	Member  PreferenceMember
	Replica PreferenceReplica
	// SyncTime returns the duration of the longest recent sync of the Raft log.
	SyncTime func() time.Duration
	// Damage returns the known corruption of the member's files, or nil.
	Damage        func() error
	ShortOfMemory func() bool
	ShortOfDisk   func() bool
	// LosesLargePackets reports whether the link to a peer is known to do that.
	LosesLargePackets func(group.MemberID) bool
	// Service is the name of the peer RPC service that has PreferenceMethod.
	Service string
	// Priority is the member's --leader-priority. A member with priority 0 sends no offers.
	Priority        uint32
	ElectionTimeout time.Duration
	Logger          *slog.Logger

	offers PreferenceTracker
}

// Start is the PreferenceAgent's supervisor.Component.
func (a *PreferenceAgent) Start(tasks *supervisor.Supervisor) {
	if a.Priority > 0 {
		tasks.GoAfterCutover(a.runOffers)
	}
}

// runOffers sends the leader an offer once per election timeout while this member is a healthy
// follower.
func (a *PreferenceAgent) runOffers(ctx context.Context) {
	if !wait.On(ctx, a.Member.Ready()) {
		return
	}
	self := a.Member.ID()
	offer, _ := json.Marshal(offerRequest{self, a.Priority}) // never fails
	tick := time.Tick(a.ElectionTimeout)
	var committed group.Index // at the previous tick
	for wait.On(ctx, tick) {
		status := a.Replica.Status()
		applying := status.Applied >= committed
		committed = status.Committed
		if status.Leader == 0 || status.Leader == self || !applying || !a.fitToLead() {
			continue
		}
		conn, err := a.Member.Conn(status.Leader)
		if err == nil {
			call, cancel := context.WithTimeout(ctx, a.ElectionTimeout)
			err = conn.Invoke(call, "/"+a.Service+"/"+PreferenceMethod, wrapperspb.Bytes(offer),
				new(emptypb.Empty))
			cancel()
		}
		if err != nil {
			a.Logger.Debug("failed to offer to take over leadership; retrying", "error", err)
		}
	}
}

// fitToLead reports whether this member has no local problem, and is connected to a quorum without
// the witness. It sends no pings, because an idle member calls it once per election timeout.
func (a *PreferenceAgent) fitToLead() bool {
	self := a.Member.ID()
	if a.ShortOfMemory() || a.ShortOfDisk() || a.Member.IsCorrupt(self) ||
		a.SyncTime() > a.ElectionTimeout/2 || a.Damage() != nil {
		return false
	}
	config := a.Member.MemberTable().Config
	return config.IsQuorum(slices.DeleteFunc(config.Members(), func(id group.MemberID) bool {
		return id != self && (!a.Member.Connected(id) || a.LosesLargePackets(id))
	})...)
}

// HandleOffer handles an offer on the leader.
func (a *PreferenceAgent) HandleOffer(
	ctx context.Context, req *wrapperspb.BytesValue,
) (*emptypb.Empty, error) {
	var offer offerRequest
	if err := json.Unmarshal(req.Value, &offer); err != nil {
		return nil, err
	}
	all, err := a.Replica.Progress(ctx)
	status := a.Replica.Leadership()
	if err != nil || status.Role != replica.Leader {
		return nil, cmp.Or(err, lease.ErrNotLeader)
	}
	table := a.Member.MemberTable()
	from, known := table.Lookup(offer.From)
	if !known || from.IsLearner || !a.offers.Accept(LeadershipOffer{
		From: from.ID, Priority: offer.Priority, Term: status.Term,
		CaughtUp: core.CaughtUp(all, a.Member.ID(), from.ID) && !table.Config.IsJoint(),
	}, a.Priority, time.Now(), a.ElectionTimeout) {
		return new(emptypb.Empty), nil
	}
	log := a.Logger.With("transferee-member-id", from.ID.String(), "transferee", from.Name)
	log.Info("transferring leadership to a member with a higher --leader-priority",
		"transferee-priority", offer.Priority, "local-priority", a.Priority)
	if err := a.Replica.TransferLeadership(ctx, from.ID); err != nil {
		log.Warn("failed to transfer leadership to the preferred member; retrying later",
			"error", err)
	}
	return new(emptypb.Empty), nil
}
