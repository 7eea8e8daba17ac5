package members

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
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

// PreferenceAgent sends a member's offers, and handles those of the others while the member is the
// leader. Its exported fields must be set before Start. Its methods are safe for concurrent use.
type PreferenceAgent struct {
	Local *local.Member
	// SyncTime returns the duration of the longest recent sync of the Raft log.
	SyncTime func() time.Duration
	// Damage returns the known corruption of the member's files, or nil.
	Damage        func() error
	ShortOfMemory func() bool
	ShortOfDisk   func() bool
	// LosesLargePackets reports whether the link to a peer is known to do that.
	LosesLargePackets func(group.MemberID) bool
	// Priority is the member's --leader-priority. A member with priority 0 sends no offers.
	Priority uint32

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
	if !wait.On(ctx, a.Local.Ready()) {
		return
	}
	self := a.Local.ID()
	offer, _ := json.Marshal(offerRequest{self, a.Priority}) // never fails
	tick := time.Tick(a.Local.ElectionTimeout())
	var committed group.Index // at the previous tick
	for wait.On(ctx, tick) {
		status := a.Local.Status()
		applying := status.Applied >= committed
		committed = status.Committed
		if status.Leader == 0 || status.Leader == self || !applying || !a.fitToLead() {
			continue
		}
		call, cancel := context.WithTimeout(ctx, a.Local.ElectionTimeout())
		err := a.Local.Invoke(call, status.Leader, "/"+peerrpc.MemberService+"/"+PreferenceMethod,
			wrapperspb.Bytes(offer), new(emptypb.Empty))
		cancel()
		if err != nil {
			a.Local.Logger.Debug("failed to offer to take over leadership; retrying", "error", err)
		}
	}
}

// fitToLead reports whether this member has no local problem, and is connected to a quorum without
// the witness. It sends no pings, because an idle member calls it once per election timeout.
func (a *PreferenceAgent) fitToLead() bool {
	self := a.Local.ID()
	if a.ShortOfMemory() || a.ShortOfDisk() || a.Local.IsCorrupt(self) ||
		a.SyncTime() > a.Local.ElectionTimeout()/2 || a.Damage() != nil {
		return false
	}
	config := a.Local.MemberTable().Config
	return config.IsQuorum(slices.DeleteFunc(config.Members(), func(id group.MemberID) bool {
		return id != self && (!a.Local.Connected(id) || a.LosesLargePackets(id))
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
	all, err := a.Local.Progress(ctx)
	status := a.Local.Leadership()
	if err != nil || status.Role != replica.Leader {
		return nil, cmp.Or(err, lease.ErrNotLeader)
	}
	table := a.Local.MemberTable()
	from, known := table.Lookup(offer.From)
	if !known || from.IsLearner || !a.offers.Accept(LeadershipOffer{
		From: from.ID, Priority: offer.Priority, Term: status.Term,
		CaughtUp: core.CaughtUp(all, a.Local.ID(), from.ID) && !table.Config.IsJoint(),
	}, a.Priority, time.Now(), a.Local.ElectionTimeout()) {
		return new(emptypb.Empty), nil
	}
	log := a.Local.Logger.With("transferee-member-id", from.ID.String(), "transferee", from.Name)
	log.Info("transferring leadership to a member with a higher --leader-priority",
		"transferee-priority", offer.Priority, "local-priority", a.Priority)
	if err := a.Local.TransferLeadership(ctx, from.ID); err != nil {
		log.Warn("failed to transfer leadership to the preferred member; retrying later",
			"error", err)
	}
	return new(emptypb.Empty), nil
}
