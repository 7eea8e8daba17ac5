package witnessctl

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// brokenLocation is a group whose witness cannot be created. Calls of peers return peerErr.
type brokenLocation struct {
	fixedGroup
	Provider
	grpc.ClientConnInterface
	peerErr error
}

func (*brokenLocation) Create(context.Context, uint64, group.MemberID, string) error {
	return errors.New("no access")
}

func (b *brokenLocation) Peer(group.MemberID) (string, grpc.ClientConnInterface, error) {
	return "b", b, nil
}

func (b *brokenLocation) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return b.peerErr
}

func TestPromotionWithoutTheWitnessRequiresTheLearner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := errors.New("connection refused")
		for _, c := range []struct {
			added         group.MemberID
			force         bool
			peerErr, want error
		}{
			{added: 2}, {added: 2, peerErr: down, want: quorum.ErrUnhealthy},
			{added: 2, peerErr: down, force: true}, {added: 3, peerErr: down},
		} {
			b := &brokenLocation{peerErr: c.peerErr}
			b.state = State{Supported: true, Config: group.Configuration{
				Voters: []group.MemberID{1}, Learners: []group.MemberID{2},
			}}
			ctl := New(Config{Self: 1, Group: b, Provider: b, Location: "w"})
			applied, err := ctl.ChangeMembers(
				t.Context(), replica.Reconfiguration{Add: []group.MemberID{c.added}}, c.force,
				func(context.Context, replica.Reconfiguration) (any, error) { return true, nil })
			if !errors.Is(err, c.want) || (applied != nil) != (c.want == nil) {
				t.Errorf("%+v: %v, %v", c, applied, err)
			}
		}
	})
}
