package member_test

import (
	"slices"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/member/members"
)

// transfers sends the offers of each second to a leader with priority 1, and returns the seconds at
// which member 2 receives leadership.
func transfers(seconds int, offers func(second int) []members.LeadershipOffer) (at []int) {
	var t members.PreferenceTracker
	for second := range seconds {
		for _, o := range offers(second) {
			if t.Accept(o, 1, time.Unix(int64(second), 0), time.Second) && o.From == 2 {
				at = append(at, second)
			}
		}
	}
	return at
}

func TestOffersOfAPreferredLeader(t *testing.T) {
	good := members.LeadershipOffer{From: 2, Priority: 5, Term: 1, CaughtUp: true}
	// except returns good, but changed during the given seconds.
	except := func(
		from, to int, change func(*members.LeadershipOffer),
	) func(int) []members.LeadershipOffer {
		return func(second int) []members.LeadershipOffer {
			o := good
			if second >= from && second <= to {
				if change == nil {
					return nil
				}
				change(&o)
			}
			return []members.LeadershipOffer{o}
		}
	}
	for name, c := range map[string]struct {
		seconds int
		offers  func(int) []members.LeadershipOffer
		want    []int
	}{
		"the hold-down time doubles up to its limit": {
			1920, except(0, -1, nil), []int{10, 30, 70, 150, 310, 630, 1270, 1910},
		},
		"an equal priority": {
			100, except(0, 100, func(o *members.LeadershipOffer) { o.Priority = 1 }), nil,
		},
		"lag restarts the wait": {
			25, except(8, 8, func(o *members.LeadershipOffer) { o.CaughtUp = false }), []int{19},
		},
		"a pause restarts the wait": {25, except(5, 8, nil), []int{19}},
		"one lost offer does not":   {25, except(5, 5, nil), []int{10}},
		"a new term restarts the wait": {
			25, except(7, 25, func(o *members.LeadershipOffer) { o.Term++ }), []int{17},
		},
		"a stable period resets the doubling": {
			2015, except(11, 1999, nil), []int{10, 2010},
		},
		"a better candidate goes first": {25, func(second int) []members.LeadershipOffer {
			if second < 5 {
				return []members.LeadershipOffer{good}
			}
			return []members.LeadershipOffer{good, {From: 3, Priority: 9, Term: 1, CaughtUp: true}}
		}, []int{16}},
	} {
		if got := transfers(c.seconds, c.offers); !slices.Equal(got, c.want) {
			t.Errorf("%s: transfers at %v, want %v", name, got, c.want)
		}
	}
}
