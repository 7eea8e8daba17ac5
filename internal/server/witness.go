package server

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/internal/server/witness"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// validateWitness rejects a witness for a new cluster that could not use it. A single member is
// accepted, because a cluster that grows by --join starts with one.
func (c Config) validateWitness() error {
	if n := len(c.InitialCluster); c.Witness != "" && c.Join == nil && n > 1 &&
		!witnessctl.IsUseful(n) {
		return usage.Errorf("a witness breaks ties between 2 or 4 members, but the initial "+
			"cluster has %d: remove --witness, or change the number of members", n)
	}
	return nil
}

func (s *Server) newWitness() (*witness.Manager, error) {
	if l := s.cfg.Logical; l != nil {
		return witness.NewFollower(internals{s}, l.WitnessPath, s.cfg.Logger)
	}
	return witness.New(internals{s}, s.cfg.Witness, s.cfg.Logger)
}

// ChangeWitness adds, replaces or removes the witness. It requires the root role.
func (s *Server) ChangeWitness(
	ctx context.Context, req *memberspb.WitnessChangeRequest,
) (_ *memberspb.WitnessChangeResponse, err error) {
	// Parse first, so that a location with credentials is not written to the audit log.
	action, location, invalid := witness.ParseChange(req)
	end, err := s.beginMemberChange(ctx, "ChangeWitness", "action", req.Action.String(),
		"location", location)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	switch {
	case s.migrator.Following():
		return nil, migrator.AfterCutover("a witness")
	case invalid != nil:
		return nil, fmt.Errorf("%w: %w", witnessctl.ErrRejected, invalid)
	}
	next, err := s.witness.Change(ctx, action, location)
	if err != nil {
		return nil, err
	}
	return &memberspb.WitnessChangeResponse{
		Header: s.memberHeader(), Id: uint64(next.ID), PreviousLocation: next.Previous,
	}, nil
}

// leadersWitness returns the witness status of the leader, whose view is exact, or else that of the
// member that collected the view.
func (v ClusterView) leadersWitness() *memberspb.Witness {
	var own *memberspb.Witness
	for _, m := range v.Members {
		if m.ID == v.Leader && m.Witness != nil {
			return m.Witness
		}
		if m.ID == v.Asked {
			own = m.Witness
		}
	}
	return own
}
