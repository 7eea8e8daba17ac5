package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/archive"
)

// TestWrongClockStaysOutOfTheHistory boots a member with a wrong clock, and then sets the clock of
// each member in turn, so that both the leader and a follower are affected.
func TestWrongClockStaysOutOfTheHistory(t *testing.T) {
	t.Parallel()
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	bootWrong := func(a *member.Assembly) error {
		if a.Config.Name == "m1" {
			a.Local.Clock.SetSkew(-time.Hour)
		}
		return nil
	}
	archived := func(cfg *member.Config) {
		cfg.Archive = &archive.Config{Store: to, Interval: time.Millisecond}
	}
	began := time.Now().Add(-time.Minute)
	all := membertest.NewCluster(t, attachBackup, bootWrong).Bootstrap(archived, archived, archived)
	check := func(what string, at time.Time) {
		t.Helper()
		if at.Before(began) || time.Until(at) > time.Minute {
			t.Errorf("%s is off by %v", what, time.Until(at))
		}
	}
	write := func(m *membertest.Member) {
		revision := m.MustPut(t, "k", "v").Header.Revision
		times, err := m.Keys.TimesOf(t.Context(), []int64{revision})
		if err != nil {
			t.Fatal(err)
		}
		check("a write through "+m.Config.Name, times[revision])
		membertest.WaitFor(t, "the archive", func() bool {
			return slices.ContainsFunc(all, func(m *membertest.Member) bool {
				mark := archiverOf(m).Recorder.Status().Archived
				if int64(mark.Label) >= revision {
					check("a mark", mark.Time)
				}
				return int64(mark.Label) >= revision
			})
		})
	}
	for _, m := range all {
		<-m.Ready()
	}
	for _, m := range all {
		write(m)
		m.Local.Clock.SetSkew(time.Hour)
		write(m)
		m.Local.Clock.SetSkew(0)
	}
}

// TestPastWithWrongTimes stores wrong times through a single member. The results must be the same
// from the store and from the archive, even if a compaction directly follows a wrong time.
func TestPastWithWrongTimes(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m, _ := openPast(t, vfs.NewMem(), nil)
			put := func(key, value string, skew time.Duration) time.Time {
				m.member.Local.Clock.SetSkew(skew)
				m.member.MustPut(t, key, value)
				m.awaitArchive()
				m.member.Local.Clock.SetSkew(0)
				time.Sleep(10 * time.Second)
				return time.Now().Add(-time.Second)
			}
			start := subtree.Moment{Time: time.Now()}
			put("other", "", skew)
			// A compaction at a time that is too early would remove the times that refute it.
			compactions := []int64{0, 11}
			if skew > 0 {
				compactions = []int64{0, 8, 11}
				m.compact(5)
			}
			put("k", "6", 0)
			early := put("k", "7", 0)
			doubtful := put("k", "8", skew)
			put("k", "9", 0)
			late := put("k", "a", 0)
			put("k", "b", 0)
			for _, compacted := range compactions {
				if compacted > 0 {
					m.compact(compacted)
				}
				when := fmt.Sprintf("skew %v, compacted to %d", skew, compacted)
				if got, err := valueAt(t, m.member.Keys, late); got != "a" || err != nil {
					t.Errorf("%s: read %q, %v", when, got, err)
				}
				got, err := listBetween(t, m.member.Keys, start, subtree.Moment{Time: late})
				if got != "2346789a" {
					t.Errorf("%s: listed %q, %v", when, got, err)
				}
				for _, at := range []time.Time{early, doubtful} {
					_, err := valueAt(t, m.member.Keys, at)
					if !errors.Is(err, keys.ErrNoHistory) ||
						!strings.Contains(err.Error(), "any revision from 7 to 8") {
						t.Errorf("%s: beside the wrong time: %v", when, err)
					}
				}
			}
		})
	}
}

// TestDurationIsMeasuredByTheCluster has a client whose clock differs from the member's.
func TestDurationIsMeasuredByTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, _ := openPast(t, vfs.NewMem(), nil)
		m.member.Local.Clock.SetSkew(time.Hour)
		for _, value := range []string{"5", "6", "7"} {
			m.member.MustPut(t, "k", value)
			time.Sleep(10 * time.Second)
		}
		at := subtree.Moment{Time: time.Now().Add(-15 * time.Second), IsRelative: true}
		revision, err := subtree.Source{Past: m.member.Keys}.RangeAt(t.Context(),
			&pb.RangeRequest{Key: []byte("k")}, at, func(*pb.RangeResponse) error { return nil })
		if revision != 6 || err != nil {
			t.Errorf("read revision %d, %v", revision, err)
		}
		if got, err := listBetween(t, m.member.Keys, at, subtree.Moment{}); got != "7" {
			t.Errorf("listed %q, %v", got, err)
		}
		sizes, err := m.member.Keys.Sizes(t.Context(), &keyspb.SizesRequest{Since: at.Message()})
		if sizes.GetSince().GetRevision() != 6 {
			t.Errorf("measured the growth since %v, %v", sizes.GetSince(), err)
		}
	})
}

func valueAt(t *testing.T, s *keys.Service, at time.Time) (value string, err error) {
	_, err = subtree.Source{Past: s}.RangeAt(t.Context(), &pb.RangeRequest{Key: []byte("k")},
		subtree.Moment{Time: at}, func(resp *pb.RangeResponse) error {
			for _, kv := range resp.Kvs {
				value = string(kv.Value)
			}
			return nil
		})
	return value, err
}

// listBetween returns the values of the key k, and any gaps.
func listBetween(t *testing.T, s *keys.Service, since, until subtree.Moment) (string, error) {
	got := ""
	err := s.Changes(t.Context(), &keyspb.ChangesRequest{
		Key: []byte("k"), MaxValueBytes: 1, Since: since.Message(), Until: until.Message(),
	}, func(resp *keyspb.ChangesResponse) error {
		for _, c := range resp.Changes {
			got += string(c.Value)
		}
		if resp.Gap != nil {
			got += fmt.Sprint(resp.Gap)
		}
		return nil
	})
	return got, err
}
