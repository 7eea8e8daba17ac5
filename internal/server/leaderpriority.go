package server

import (
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/server/preference"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// leadershipOffer is the JSON request of the peer method OfferLeadership; see package preference.
type leadershipOffer struct {
	From     group.MemberID `json:"from"`
	Priority uint32         `json:"priority"`
}

// runLeadershipOffers sends the leader an offer once per election timeout while this member is a
// healthy follower.
func (s *Server) runLeadershipOffers(ctx context.Context) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return
	}
	offer, _ := json.Marshal(leadershipOffer{s.id, s.cfg.LeaderPriority}) // never fails
	tick := time.NewTicker(s.cfg.electionTimeout())
	defer tick.Stop()
	var committed group.Index // at the previous tick
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		status := s.member.Status()
		applying := status.Applied >= committed
		committed = status.Committed
		if status.Leader == 0 || status.Leader == s.id || !applying || !s.fitToLead() {
			continue
		}
		conn, err := s.peers.Conn(status.Leader)
		if err == nil {
			call, cancel := context.WithTimeout(ctx, s.cfg.electionTimeout())
			err = conn.Invoke(call, "/"+memberService+"/OfferLeadership", wrapperspb.Bytes(offer),
				new(emptypb.Empty))
			cancel()
		}
		if err != nil {
			s.cfg.Logger.Debug("failed to offer to take over leadership; retrying", "error", err)
		}
	}
}

// fitToLead reports whether this member has no local problem, and is connected to a majority of the
// voting members.
func (s *Server) fitToLead() bool {
	if s.memory.Pressure() >= budget.Throttling || (checkerCluster{s}).IsCorrupt(s.id) ||
		s.syncs.record(0) > s.cfg.electionTimeout()/2 {
		return false
	}
	voters, connected := 0, 0
	for _, m := range s.store.Members() {
		if m.IsLearner {
			continue
		}
		if voters++; m.ID == s.id || s.transport.PeerStatus(m.ID).Active() {
			connected++
		}
	}
	return 2*connected > voters
}

// peerOfferLeadership handles an offer on the leader.
func (s *Server) peerOfferLeadership(
	ctx context.Context, req *wrapperspb.BytesValue,
) (*emptypb.Empty, error) {
	var offer leadershipOffer
	if err := json.Unmarshal(req.Value, &offer); err != nil {
		return nil, err
	}
	all, err := s.member.Progress(ctx)
	status := s.member.Leadership()
	if err != nil || status.Role != replica.Leader {
		return nil, errorOr(err, lease.ErrNotLeader)
	}
	from, known := s.lookUp(offer.From)
	if !known || from.IsLearner || !s.offers.Accept(preference.Offer{
		From: from.ID, Priority: offer.Priority, Term: status.Term,
		CaughtUp: core.CaughtUp(all, s.id, from.ID) && !s.store.MemberTable().Config.IsJoint(),
	}, s.cfg.LeaderPriority, time.Now(), s.cfg.electionTimeout()) {
		return new(emptypb.Empty), nil
	}
	log := s.cfg.Logger.With("transferee-member-id", from.ID.String(), "transferee", from.Name)
	log.Info("transferring leadership to a member with a higher --leader-priority",
		"transferee-priority", offer.Priority, "local-priority", s.cfg.LeaderPriority)
	if err := s.member.TransferLeadership(ctx, from.ID); err != nil {
		log.Warn("failed to transfer leadership to the preferred member; retrying later",
			"error", err)
	}
	return new(emptypb.Empty), nil
}
