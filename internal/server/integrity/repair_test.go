package integrity

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

type fakeStore struct {
	Store
	damage store.Damage
	alarms []group.MemberID
	kept   []string
}

func (s fakeStore) Damage() store.Damage             { return s.damage }
func (s fakeStore) Failure() error                   { return nil }
func (s fakeStore) KeptDatabases() ([]string, error) { return s.kept, nil }

func (s fakeStore) AlarmActive(_ pb.AlarmType, id group.MemberID) bool {
	return slices.Contains(s.alarms, id)
}

// firstMember has the ID 1.
type firstMember struct{ Local }

func (firstMember) ID() group.MemberID       { return 1 }
func (firstMember) Replica() *replica.Member { return nil }

func monitorOf(s fakeStore) *Monitor {
	return New(Config{}, Member{Local: firstMember{}, Store: func() Store { return s }})
}

func TestInconsistentMemberIsNoSource(t *testing.T) {
	for named, rejected := range map[group.MemberID]bool{0: true, 1: true, 2: false} {
		err := monitorOf(fakeStore{alarms: []group.MemberID{named}}).checkSource(databaseRequest{})
		if strings.Contains(fmt.Sprint(err), "CORRUPT") != rejected {
			t.Errorf("an alarm for member %d: %v", named, err)
		}
	}
}

func TestLastCopyStaysInService(t *testing.T) {
	m := monitorOf(fakeStore{damage: store.Damage{Err: store.ErrDamaged, Encountered: true}})
	for _, hasPeer := range []bool{false, true} {
		if m.hasIntactPeer.Store(hasPeer); m.Unfit() != hasPeer {
			t.Errorf("intact peer: %t, unfit: %t", hasPeer, m.Unfit())
		}
	}
}

func TestAutomaticRepairsAreLimited(t *testing.T) {
	for repairs, allowed := range map[int]bool{0: true, 2: true, 3: false} {
		err := monitorOf(fakeStore{kept: make([]string, repairs)}).checkKept()
		if (err == nil) != allowed {
			t.Errorf("after %d repairs: %v", repairs, err)
		}
	}
}
