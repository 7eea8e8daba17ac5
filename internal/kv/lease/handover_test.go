package lease

import (
	"slices"
	"testing"
	"time"
)

const grace = time.Second

// leading returns the Expirer of a leader that has found the leases.
func leading(now time.Time, term uint64, leases ...Lease) *Expirer {
	e := NewExpirer(func(ID) int { return 1 })
	e.Start(now, term, grace, func() []Lease { return leases })
	return e
}

func TestAbandonedLeaseExpiresOnTimeAcrossTransfers(t *testing.T) {
	l := Lease{ID: 1, TTL: 30}
	e := leading(start, 2)
	e.Granted(start, l)
	for term := uint64(3); term <= 5; term++ {
		now := after(9 * int(term-2))
		h := e.HandOver(now)
		e = leading(now, term, l)
		if err := e.Inherit(now, h, grace); err != nil {
			t.Fatal(err)
		}
	}
	wantTaken(t, e, after(30).Add(-1))
	wantTaken(t, e, after(30), 1)
}

func TestInheritNeverEndsALeaseEarly(t *testing.T) {
	l := Lease{ID: 1, TTL: 30, GrantIndex: 7}
	for name, c := range map[string]struct {
		term   uint64
		sent   Deadline
		before func(*Expirer)
		want   time.Duration
	}{
		"an overdue lease keeps the grace period": {4, Deadline{1, 7, -time.Hour}, nil, grace},
		"a longer time is ignored":                {4, Deadline{1, 7, time.Hour}, nil, 31 * grace},
		"another leader was in between":           {3, Deadline{1, 7, 0}, nil, 31 * grace},
		"the ID belonged to an earlier lease":     {4, Deadline{1, 6, 0}, nil, 31 * grace},
		"the lease was renewed since": {
			4, Deadline{1, 7, 0}, func(e *Expirer) { _, _, _ = e.Renew(start, l) }, 30 * grace,
		},
	} {
		e := leading(start, 5, l)
		if c.before != nil {
			c.before(e)
		}
		if err := e.Inherit(start, Handover{c.term, []Deadline{c.sent}}, grace); err != nil {
			t.Fatal(err)
		}
		if left, _, _ := e.Left(start, 1); left != c.want {
			t.Errorf("%s: %v left, want %v", name, left, c.want)
		}
	}
}

func TestHandoverIncludesALeaseThatIsBeingRevoked(t *testing.T) {
	e := leading(start, 5, Lease{ID: 1, TTL: 2})
	wantTaken(t, e, after(3), 1)
	if got := e.HandOver(after(3)).Leases; !slices.Equal(got, []Deadline{{ID: 1}}) {
		t.Errorf("handed over %v", got)
	}
}

func TestLongLeaseExpiresAlthoughLeadersKeepCrashing(t *testing.T) {
	const ttl, termSeconds = 3600, 60
	l, second := Lease{ID: 1, TTL: ttl}, 0
	for term := uint64(1); second < 2*ttl; term++ {
		e := leading(after(second), term, l)
		for range termSeconds {
			second++
			b := e.Take(after(second))
			if len(b.Expired) > 0 {
				if second < ttl {
					t.Errorf("expired after %d s", second)
				}
				return
			}
			for _, c := range b.Checkpoints {
				l.Remaining = c.Remaining
			}
			e.Settle(after(second), b, time.Second)
		}
	}
	t.Errorf("the lease has %d s left after twice its TTL", l.Left())
}
