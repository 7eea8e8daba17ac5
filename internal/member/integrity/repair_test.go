package integrity

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

type fakeStore struct {
	Store
	damage  store.Damage
	alarms  []group.MemberID
	kept    []string
	members []store.Member
	failure error
}

func (s fakeStore) Damage() store.Damage             { return s.damage }
func (s fakeStore) Failure() error                   { return s.failure }
func (s fakeStore) KeptDatabases() ([]string, error) { return s.kept, nil }
func (s fakeStore) Members() []store.Member          { return s.members }
func (s fakeStore) Scrub(func(int) error) error      { return s.damage.Err }

func (s fakeStore) Recheck(func(group.Position, io.Reader) error) error { return s.damage.Err }

func (s fakeStore) AlarmActive(_ pb.AlarmType, id group.MemberID) bool {
	return slices.Contains(s.alarms, id)
}

// firstMember has the ID 1.
type firstMember struct{ Local }

func (firstMember) ID() group.MemberID       { return 1 }
func (firstMember) Replica() *replica.Member { return nil }

func monitorOf(s fakeStore) *Monitor {
	return New(Config{Notifier: NewNotifier()}, Member{Local: firstMember{}, Store: s})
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

func TestWhenARepairStarts(t *testing.T) {
	for _, tc := range []struct {
		database                              condition
		autopilot, embedded, leaderless, want bool
		kept                                  int
	}{
		{database: corrupt, autopilot: true, want: true},
		{database: corrupt, autopilot: true, kept: maxKeptDatabases},
		{database: corrupt, embedded: true, leaderless: true},
		{database: unusable},
		{database: unusable, embedded: true, want: true},
		{database: unusable, leaderless: true, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, tc.database, intact)
			m, peer := c[0], c[1]
			m.kept = make([]string, tc.kept)
			m.monitor.cfg.Automatic = func() bool { return tc.autopilot }
			if tc.embedded {
				m.monitor.cfg.Unrepairable = func(error) {}
			}
			if tc.leaderless {
				mustSucceed(t, peer.replica.Close())
			}
			m.run(t, m.monitor.runRepairs, leaderlessTimeouts)
			early := peer.requested.Load()
			time.Sleep(2 * maxRepairBackoff)
			if got := peer.requested.Load(); got != tc.want || early && tc.leaderless {
				t.Errorf("%+v: started %t, before the leaderless timeout %t", tc, got, early)
			}
		})
	}
}

func TestFailingRepairsStopOnlyAMemberThatCannotServe(t *testing.T) {
	for _, tc := range []struct {
		database   condition
		fatalCalls int32
	}{{corrupt, 0}, {unusable, 1}} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, tc.database, intact, intact)
			m, calls := c[0], new(atomic.Int32)
			m.monitor.cfg.Automatic = func() bool { return true }
			m.monitor.cfg.Unrepairable = func(error) { calls.Add(1) }
			if m.run(t, m.monitor.runRepairs, unrepairableTimeouts); calls.Load() != 0 {
				t.Errorf("%+v: reported as unrepairable before the timeout", tc)
			}
			time.Sleep(2 * maxRepairBackoff)
			if m.stopped.Load() || calls.Load() != tc.fatalCalls {
				t.Errorf("%+v: stopped %t, %d fatal calls", tc, m.stopped.Load(), calls.Load())
			}
		})
	}
}

func TestEarlierCorruptionDoesNotShortenTheTimeForRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := startCluster(t, corrupt, intact), time.Now()
		m, reported := c[0], make(chan time.Time)
		var failed time.Time
		m.monitor.cfg.Automatic = func() bool { // called before each repair
			if failed.IsZero() && time.Since(began) > time.Minute {
				failed, m.failure = time.Now(), m.damage.Err
			}
			return true
		}
		m.monitor.cfg.Unrepairable = func(error) { reported <- time.Now() }
		m.run(t, m.monitor.runRepairs, 0)
		if at := <-reported; at.Sub(failed) < unrepairableTimeouts*electionTimeout {
			t.Errorf("reported as unrepairable %v after the failure", at.Sub(failed))
		}
	})
}

func TestRepairWithoutPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for database, want := range map[condition]error{intact: nil, corrupt: errNoSource} {
			_, err := startCluster(t, database)[0].monitor.Repair(t.Context())
			if !errors.Is(err, want) {
				t.Errorf("condition %d: %v, want %v", database, err, want)
			}
		}
	})
}

func TestRepairPrefersAnIntactFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for follower, first := range map[condition]group.MemberID{intact: 2, corrupt: 1} {
			got := startCluster(t, intact, follower, corrupt)[2].monitor.sources(t.Context())
			if len(got) != 2 || got[0].ID != first {
				t.Errorf("the sources are %v, want two with member %d first", got, first)
			}
		}
	})
}
