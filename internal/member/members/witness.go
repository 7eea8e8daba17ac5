package members

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// WitnessConfig returns the configuration of a controller for this member, without a provider.
func (s *Service) WitnessConfig() witnessctl.Config {
	return witnessctl.Config{
		Cluster: s.Local.ClusterID(), Self: s.Local.ID(), Group: storeGroup{s.Local},
		Logger: s.Local.Logger,
	}
}

// Ping makes a round trip to a voter or the witness.
func (s *Service) Ping(ctx context.Context, id group.MemberID) error {
	return s.Witness.Ping(ctx, id)
}

// UsesWitness reports whether the member leads with the vote of the witness.
func (s *Service) UsesWitness() bool {
	status, exists := s.Witness.Status()
	return exists && status.Engaged && s.Local.Leadership().Role == replica.Leader
}

// ChangeWitness adds, replaces or removes the witness. It requires the root role.
func (s *Service) ChangeWitness(
	ctx context.Context, req *memberspb.WitnessChangeRequest,
) (*memberspb.WitnessChangeResponse, error) {
	if s.WitnessChanges == nil {
		return nil, fmt.Errorf("%w: this member cannot use a witness", witnessctl.ErrRejected)
	}
	return s.WitnessChanges(ctx, req)
}

// storeGroup adapts the local member to witnessctl.Group.
type storeGroup struct{ *local.Member }

func (g storeGroup) State() witnessctl.State {
	table := g.MemberTable()
	if table.Witness == nil && table.IsRehearsal() {
		table.Witness = new(store.WitnessSetting) // as after a removal, --witness is ignored
	}
	return witnessctl.State{
		Config: table.Config, ConfigIndex: table.ConfigIndex,
		Setting:   (*witnessctl.Setting)(table.Witness),
		Supported: g.FeatureLevel() >= level.Witness,
	}
}

func (g storeGroup) Context(base []byte, s witnessctl.Setting) []byte {
	change, err := store.DecodeMemberChange(base)
	if err != nil {
		return base // the store rejects the change with this error
	}
	change.Witness = (*store.WitnessSetting)(&s)
	return store.EncodeMemberChange(change)
}

func (g storeGroup) Peer(id group.MemberID) (string, grpc.ClientConnInterface, error) {
	conn, err := g.Conn(id)
	m, _ := g.MemberTable().Lookup(id)
	return cmp.Or(m.Name, id.String()), conn, err
}
