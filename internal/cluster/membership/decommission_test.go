package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// quiet is a cluster led by member 1 in which members 3 and above are unresponsive.
type quiet struct {
	pair
	removed []group.MemberID
}

func (q *quiet) Progress(context.Context) (group.MemberID, []core.Progress, error) {
	var all []core.Progress
	for _, m := range q.rows {
		all = append(all, core.Progress{Member: m.ID, Active: m.ID < 3})
	}
	return 1, all, nil
}

func (q *quiet) Reconfigure(_ context.Context, r replica.Reconfiguration, _ bool) (any, error) {
	q.removed = append(q.removed, r.Remove...)
	return nil, nil
}

func (*quiet) CheckQuorum(context.Context, replica.Reconfiguration) error { return nil }

func (q *quiet) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

// TestRemoveDecommissioned checks that only members that are both unresponsive and gone are
// removed, including one that never started.
func TestRemoveDecommissioned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &quiet{pair: pair{rows: []store.Member{
			{ID: 1, Name: "kv-0"}, {ID: 2, Name: "kv-7"}, {ID: 3, Name: "kv-8"},
			{ID: 4, Name: "kv-1"},
			{ID: 5, PeerURLs: []string{"http://kv-9.members.default.svc:2380"}},
		}}}
		k := Manager{Cluster: q, Logger: slog.New(slog.DiscardHandler)}
		ctx, cancel := context.WithTimeout(t.Context(), 2*decommissionInterval+time.Second)
		defer cancel()
		asked := 0
		k.RemoveDecommissioned(ctx, func(context.Context) (func(string) bool, error) {
			if asked++; asked == 1 {
				return nil, errors.New("lookup failed")
			}
			return func(name string) bool { return name >= "kv-7" }, nil
		})
		if got := fmt.Sprint(q.removed); got != fmt.Sprint([]group.MemberID{3, 5}) {
			t.Errorf("removed %s", got)
		}
	})
}

func TestCheckRemovalCoversEveryChange(t *testing.T) {
	hosts := errors.New("hosts logical clusters")
	urls := []string{"http://127.0.0.1:2379"}
	q := &quiet{pair: pair{rows: []store.Member{
		{ID: 1, Name: "a", ClientURLs: urls}, {ID: 2, Name: "b", ClientURLs: urls},
		{ID: 3, Name: "b", ClientURLs: urls, IsLearner: true, Replaces: 2},
		{ID: 4, Name: "d", ClientURLs: urls},
	}}}
	k := Manager{
		Cluster: q, Logger: slog.New(slog.DiscardHandler),
		CheckRemoval: func(context.Context, store.Member) error { return hosts },
	}
	for _, c := range []struct {
		remove []group.MemberID
		want   error
	}{
		{[]group.MemberID{1}, hosts},
		{[]group.MemberID{2}, nil},
		{[]group.MemberID{3}, nil},
		{[]group.MemberID{2, 3}, hosts},
	} {
		if _, err := k.Change(t.Context(), Change{Remove: c.remove}); !errors.Is(err, c.want) {
			t.Errorf("remove %v: %v, want %v", c.remove, err, c.want)
		}
	}
	for name, want := range map[string]error{"d": nil, "c": hosts} {
		if _, _, err := k.Replace(t.Context(), 4, urls, name); !errors.Is(err, want) {
			t.Errorf("replace the stopped d with %s: %v, want %v", name, err, want)
		}
	}
}
