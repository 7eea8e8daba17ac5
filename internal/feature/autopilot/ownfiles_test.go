package autopilot

import (
	"context"
	"errors"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

type emptyStore struct{ Store }

func (emptyStore) Autopilot() store.Autopilot { return store.Autopilot{} }
func (emptyStore) PhysicalBytes() int64       { return 0 }

func TestDamagedMemberKeepsRunningWhileTheWitnessIsDown(t *testing.T) {
	table := store.MemberTable{Rows: []store.Member{{ID: 1}, {ID: 2}}}
	table.Config = group.Configuration{Voters: []group.MemberID{1, 2}, Witness: 99}
	for ping, want := range map[error]error{nil: nil, errors.New("down"): ErrNoQuorum} {
		f := ownFiles{Pilot: &Pilot{id: 1, member: Member{
			Store: emptyStore{}, UsesWitness: func() bool { return false },
			Ping: func(context.Context, group.MemberID) error { return ping },
			QuorumProgress: func(context.Context) ([]core.Progress, error) {
				return []core.Progress{{Member: 1, Active: true}, {Member: 2, Active: true}}, nil
			},
			Responses: func(context.Context, string) map[group.MemberID][]byte {
				return map[group.MemberID][]byte{2: []byte("{}")}
			},
		}}}
		if err := f.mayStop(t.Context(), table, table.Rows[0]); !errors.Is(err, want) {
			t.Errorf("ping error %v: got %v, want %v", ping, err, want)
		}
	}
}
