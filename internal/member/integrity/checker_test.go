package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

func TestOutliersDifferFromTheMajority(t *testing.T) {
	for _, c := range []struct {
		found   states
		members int
		who     string
		unclear bool
	}{
		{states{1: 7}, 3, "[]", false},
		{states{1: 7, 2: 7, 3: 7}, 3, "[]", false},
		{states{1: 7, 2: 7}, 3, "[]", false},
		{states{1: 7, 2: 7, 3: 8}, 3, "[3]", false},
		{states{1: 8, 2: 7, 3: 7}, 3, "[1]", false},
		{states{1: 7, 2: 7, 3: 7, 4: 8, 5: 9}, 5, "[4 5]", false},
		// No majority agrees: an even split, three different hashes, or one against one with the
		// third member missing.
		{states{1: 7, 2: 8}, 2, "[]", true},
		{states{1: 7, 2: 7, 3: 8, 4: 8}, 4, "[]", true},
		{states{1: 7, 2: 8, 3: 9}, 3, "[]", true},
		{states{1: 7, 2: 8}, 3, "[]", true},
	} {
		outliers, unclear := c.found.outliers(c.members)
		short := make([]uint64, 0)
		for _, id := range outliers {
			short = append(short, uint64(id))
		}
		if fmt.Sprint(short) != c.who || unclear != c.unclear {
			t.Errorf("%v of %d: %v, unclear %v", c.found, c.members, short, unclear)
		}
	}
}

func TestStatesAreComparedAtTheSameEntry(t *testing.T) {
	list := func(pairs ...uint64) (out []store.Checkpoint) {
		for i := 0; i < len(pairs); i += 2 {
			out = append(out, store.Checkpoint{Index: group.Index(pairs[i]), Hash: pairs[i+1]})
		}
		return out
	}
	for name, c := range map[string]struct {
		lists map[group.MemberID][]store.Checkpoint
		want  string
	}{
		"the newest of all": {
			map[group.MemberID][]store.Checkpoint{
				1: list(64, 1, 128, 2, 130, 3), 2: list(64, 1, 128, 2), 3: list(128, 9, 192, 5),
			}, "2 2 9 at 128",
		},
		"most, if not all": {
			map[group.MemberID][]store.Checkpoint{
				1: list(64, 1, 128, 2, 130, 3), 2: list(128, 2, 130, 3), 3: list(7, 7),
			}, "3 3 0 at 130",
		},
		"not a newer one of fewer": {
			map[group.MemberID][]store.Checkpoint{
				1: list(64, 1, 128, 2), 2: list(64, 1, 128, 2), 3: list(64, 1),
			}, "1 1 1 at 64",
		},
		"nothing in common": {
			map[group.MemberID][]store.Checkpoint{1: list(64, 1), 2: list(128, 1)}, "1 0 0 at 64",
		},
		"no peer responds": {
			map[group.MemberID][]store.Checkpoint{1: list(64, 1, 128, 2)}, "2 0 0 at 128",
		},
		"no local checkpoints": {
			map[group.MemberID][]store.Checkpoint{1: nil, 2: list(64, 1)}, "0 0 0 at 0",
		},
		"no checkpoints on the peer": {
			map[group.MemberID][]store.Checkpoint{1: list(64, 1), 2: nil}, "1 0 0 at 64",
		},
	} {
		found, at := newestCommon(1, c.lists)
		if got := fmt.Sprintf("%d %d %d at %d", found[1], found[2], found[3], at); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// alarmed is a cluster of three that records its alarms.
type alarmed struct {
	Cluster
	alarms []group.MemberID
}

func (*alarmed) Members() []store.Member            { return make([]store.Member, 3) }
func (a *alarmed) IsCorrupt(id group.MemberID) bool { return slices.Contains(a.alarms, id) }

func (a *alarmed) RaiseCorrupt(_ context.Context, id group.MemberID) error {
	a.alarms = append(a.alarms, id)
	return nil
}

func TestOutageDoesNotExtendAnAlarm(t *testing.T) {
	cluster := new(alarmed)
	checker := Checker{Cluster: cluster, Logger: slog.New(slog.DiscardHandler)}
	for _, step := range []struct {
		found states
		want  []group.MemberID
	}{
		{states{1: 7, 2: 7, 3: 8}, []group.MemberID{3}},
		{states{2: 7, 3: 8}, []group.MemberID{3}},
		{states{1: 9, 2: 7, 3: 8}, []group.MemberID{3, 0}},
	} {
		checker.raiseAlarms(t.Context(), step.found, "revision", 1)
		if !slices.Equal(cluster.alarms, step.want) {
			t.Fatalf("got alarms for %v, expected %v", cluster.alarms, step.want)
		}
	}
}

// isolated is a member whose peers are unreachable.
type isolated struct {
	Cluster
	hashed int
}

func (*isolated) ID() group.MemberID              { return 1 }
func (*isolated) Members() []store.Member         { return []store.Member{{ID: 1}, {ID: 2}} }
func (*isolated) Checkpoints() []store.Checkpoint { return nil }
func (*isolated) CompactRevision() int64          { return 0 }
func (*isolated) RequestTimeout() time.Duration   { return time.Second }

func (*isolated) Conn(group.MemberID) (grpc.ClientConnInterface, error) {
	return nil, errors.New("unreachable")
}

func (a *isolated) HashKV(context.Context, *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	a.hashed++
	return &pb.HashKVResponse{}, nil
}

// TestShortTermsDoNotDelayTheCheck checks that comparisons still run when every leadership is
// shorter than the interval.
func TestShortTermsDoNotDelayTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := &isolated{}
		a := Checker{
			Cluster: member, CheckSchedule: CheckSchedule{CorruptCheckTime: time.Hour},
			Since:     time.Now(),
			Requested: new(atomic.Bool),
			Logger:    slog.New(slog.DiscardHandler),
		}
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
			a.Run(ctx)
			cancel()
		}
		if member.hashed != 4 {
			t.Errorf("compared %d times in 250 minutes, want once an hour", member.hashed)
		}
	})
}

func FuzzDecodeCheckpoints(f *testing.F) {
	f.Add([]byte{})
	f.Add(EncodeCheckpoints([]store.Checkpoint{{Index: 1, Hash: 2}, {Index: 3, Hash: 1 << 63}}))
	f.Add(make([]byte, 17))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := decodeCheckpoints(b)
		if err != nil {
			return
		}
		if again := EncodeCheckpoints(list); !bytes.Equal(again, b) ||
			!slices.IsSortedFunc(list, func(a, b store.Checkpoint) int {
				return int(int64(a.Index>>1) - int64(b.Index>>1))
			}) {
			t.Errorf("%x became %v and %x", b, list, again)
		}
	})
}
