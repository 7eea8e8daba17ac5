package lease

import (
	"errors"
	"slices"
	"testing"
	"time"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// after returns the time s seconds after start.
func after(s int) time.Time { return start.Add(time.Duration(s) * time.Second) }

// started returns an Expirer in term 5 without leases. It reports n keys for every lease.
func started(n int) *Expirer {
	e := NewExpirer(func(ID) int { return n })
	e.Start(start, 5, 0, func() []Lease { return nil })
	return e
}

func wantTaken(t *testing.T, e *Expirer, now time.Time, want ...ID) Batch {
	t.Helper()
	b := e.Take(now)
	if !slices.Equal(b.Expired, want) || b.Term != 5 {
		t.Errorf("took %v of term %d, want %v of term 5", b.Expired, b.Term, want)
	}
	return b
}

func TestLeasesExpireInOrderAndNotBefore(t *testing.T) {
	e := started(1)
	if _, ok := e.Next(start); ok {
		t.Error("Next reports work although there are no leases")
	}
	e.Granted(start, Lease{ID: 1, TTL: 20})
	e.Granted(start, Lease{ID: 2, TTL: 10})
	if wait, ok := e.Next(after(4)); !ok || wait != 6*time.Second {
		t.Errorf("due in %v, %v, want 6s", wait, ok)
	}
	wantTaken(t, e, after(10).Add(-1))
	b := wantTaken(t, e, after(10), 2)
	e.Revoked(2)
	e.Settle(after(10), b, time.Second)
	if left, term, err := e.Left(after(12), 1); left != 8*time.Second || term != 5 || err != nil {
		t.Errorf("left %v in term %d: %v, want 8s in term 5", left, term, err)
	}
	if _, _, err := e.Left(after(12), 2); !errors.Is(err, ErrNotFound) {
		t.Errorf("Left of a revoked lease: %v", err)
	}
	wantTaken(t, e, after(25), 1)
}

func TestRenewGivesTheWholeTTL(t *testing.T) {
	e := started(1)
	l := Lease{ID: 1, TTL: 10}
	e.Granted(start, l)
	if _, pending, err := e.Renew(after(9), l); pending != nil || err != nil {
		t.Fatalf("renew: %v", err)
	}
	wantTaken(t, e, after(18))
	wantTaken(t, e, after(19), 1)
}

func TestRenewWaitsWhileTheLeaseIsBeingRevoked(t *testing.T) {
	e := started(1)
	l := Lease{ID: 1, TTL: 10}
	e.Granted(start, l)
	b := wantTaken(t, e, after(10), 1)
	_, pending, err := e.Renew(after(11), l)
	if pending == nil || err != nil {
		t.Fatalf("renewed a lease that is being revoked: %v", err)
	}
	wantTaken(t, e, after(100)) // the lease is not taken twice
	e.Settle(after(11), b, time.Second)
	select {
	case <-pending:
	default:
		t.Error("Settle did not unblock the pending renewal")
	}
	if _, pending, err := e.Renew(after(11), l); pending != nil || err != nil {
		t.Errorf("cannot renew a lease whose revocation was rejected: %v", err)
	}
	wantTaken(t, e, after(20))
	wantTaken(t, e, after(21), 1)
}

func TestRejectedRevocationIsRetried(t *testing.T) {
	e := started(1)
	e.Granted(start, Lease{ID: 1, TTL: 10})
	b := wantTaken(t, e, after(10), 1)
	e.Settle(after(10), b, 2*time.Second)
	wantTaken(t, e, after(11))
	wantTaken(t, e, after(12), 1)
}

func TestIDReusedBeforeSettle(t *testing.T) {
	e := started(1)
	e.Granted(start, Lease{ID: 1, TTL: 10})
	b := wantTaken(t, e, after(10), 1)
	e.Revoked(1)
	e.Granted(after(10), Lease{ID: 1, TTL: 60})
	e.Settle(after(10), b, time.Second)
	wantTaken(t, e, after(69))
	wantTaken(t, e, after(70), 1)
}

// TestNoLeaseIsMissedAtTheStart checks that, while Start lists the leases, the Expirer returns
// ErrNotLeader rather than reporting a lease as missing.
func TestNoLeaseIsMissedAtTheStart(t *testing.T) {
	e := NewExpirer(func(ID) int { return 1 })
	l := Lease{ID: 1, TTL: 10}
	e.Start(start, 5, 0, func() []Lease {
		if _, _, err := e.Left(start, l.ID); !errors.Is(err, ErrNotLeader) {
			t.Errorf("left: %v", err)
		}
		if _, _, err := e.Renew(start, l); !errors.Is(err, ErrNotLeader) {
			t.Errorf("renew: %v", err)
		}
		return []Lease{l}
	})
	if left, _, err := e.Left(start, l.ID); left != 10*time.Second || err != nil {
		t.Errorf("left %v: %v", left, err)
	}
}

// TestNewLeaderGrantsRemainingTTLPlusGrace checks that a new leader allows each lease its full or
// checkpointed TTL plus the grace period.
func TestNewLeaderGrantsRemainingTTLPlusGrace(t *testing.T) {
	e := NewExpirer(func(ID) int { return 0 })
	e.Granted(start, Lease{ID: 9, TTL: 1}) // ignored before Start
	if _, _, err := e.Renew(start, Lease{ID: 9}); !errors.Is(err, ErrNotLeader) {
		t.Errorf("renew before the start: %v", err)
	}
	changed := e.Changed()
	e.Start(start, 5, 3*time.Second, func() []Lease {
		e.Granted(start, Lease{ID: 3, TTL: 60}) // while the table is read
		return []Lease{{ID: 1, TTL: 100}, {ID: 2, TTL: 100, Remaining: 40}, {ID: 3, TTL: 60}}
	})
	select {
	case <-changed:
	default:
		t.Error("Start did not signal Changed")
	}
	for id, want := range map[ID]time.Duration{
		1: 103 * time.Second, 2: 43 * time.Second, 3: 60 * time.Second,
	} {
		if left, _, err := e.Left(start, id); left != want || err != nil {
			t.Errorf("lease %d has %v left, want %v: %v", id, left, want, err)
		}
	}
	e.Stop()
	if _, _, err := e.Left(start, 1); !errors.Is(err, ErrNotLeader) {
		t.Errorf("left after the stop: %v", err)
	}
	if b := e.Take(after(1000)); !b.Empty() {
		t.Errorf("took %v after the stop", b)
	}
}

func TestBatchesAreBounded(t *testing.T) {
	for _, c := range []struct {
		name       string
		keys, most int
	}{
		{"by leases", 0, maxBatchLeases},
		{"by keys", 10, maxBatchKeys / 10},
		{"one of many keys", 10 * maxBatchKeys, 1},
	} {
		e := started(c.keys)
		const n = 1000
		for id := range ID(n) {
			e.Granted(start, Lease{ID: id + 1, TTL: 10})
		}
		total := 0
		for b := e.Take(after(10)); !b.Empty(); b = e.Take(after(10)) {
			if len(b.Expired) > c.most {
				t.Fatalf("%s: %d leases at once, want at most %d", c.name, len(b.Expired), c.most)
			}
			total += len(b.Expired)
			for _, id := range b.Expired {
				e.Revoked(id)
			}
			e.Settle(after(10), b, time.Second)
		}
		if total != n {
			t.Errorf("%s: %d of %d leases expired", c.name, total, n)
		}
	}
}

func TestLongLeasesAreCheckpointed(t *testing.T) {
	e := started(1)
	interval := int(CheckpointInterval / time.Second)
	e.Granted(start, Lease{ID: 1, TTL: int64(2*interval + 30)})
	e.Granted(start, Lease{ID: 2, TTL: int64(interval)}) // expires before a checkpoint is due
	b := e.Take(after(interval - 1))
	if !b.Empty() {
		t.Fatalf("took %v before anything is due", b)
	}
	b = e.Take(after(interval))
	if want := []Lease{{ID: 1, Remaining: int64(interval +
		30)}}; !slices.Equal(b.Checkpoints, want) || !slices.Equal(b.Expired, []ID{2}) {
		t.Fatalf("took %+v, want the checkpoints %v and lease 2 expired", b, want)
	}
	if _, pending, _ := e.Renew(after(interval), Lease{ID: 1, TTL: 1}); pending == nil {
		t.Error("renewed a lease while its checkpoint is in flight; the checkpoint could be " +
			"applied after the renewal")
	}
	e.Revoked(2)
	e.Settle(after(interval), b, time.Second)
	b = e.Take(after(2 * interval))
	if want := []Lease{{ID: 1, Remaining: 30}}; !slices.Equal(b.Checkpoints, want) {
		t.Fatalf("took %+v, want %v", b.Checkpoints, want)
	}
	e.Settle(after(2*interval), b, time.Second)
	wantTaken(t, e, after(2*interval+29))
	wantTaken(t, e, after(2*interval+30), 1)
}

func TestCheckpointsAreBounded(t *testing.T) {
	e := started(0)
	for id := range ID(maxBatchLeases + 1) {
		e.Granted(start, Lease{ID: id + 1, TTL: 3600})
	}
	var got []int
	due := start.Add(CheckpointInterval)
	for b := e.Take(due); !b.Empty(); b = e.Take(due) {
		got = append(got, len(b.Checkpoints))
		e.Settle(start, b, 0)
	}
	if want := []int{maxBatchLeases, 1}; !slices.Equal(got, want) {
		t.Errorf("checkpoints in batches of %v, want %v", got, want)
	}
}

func TestRevokedLeaseDoesNotExpire(t *testing.T) {
	e := started(1)
	e.Granted(start, Lease{ID: 1, TTL: 10})
	e.Revoked(1)
	wantTaken(t, e, after(10))
}

func TestOverdueCheckpointBecomesAnExpiration(t *testing.T) {
	e := started(1)
	e.Granted(start, Lease{ID: 1, TTL: 3600})
	if b := wantTaken(t, e, after(3600), 1); len(b.Checkpoints) > 0 {
		t.Errorf("checkpoints %v", b.Checkpoints)
	}
}

func TestBatchOfExactlyTheKeyLimit(t *testing.T) {
	e := started(maxBatchKeys / 2)
	e.Granted(start, Lease{ID: 1, TTL: 10})
	e.Granted(start, Lease{ID: 2, TTL: 11})
	wantTaken(t, e, after(11), 1, 2)
}

func TestBatchOfAnEarlierTermSettlesNothing(t *testing.T) {
	e := started(1)
	l := Lease{ID: 1, TTL: 10}
	e.Granted(start, l)
	wantTaken(t, e, after(10), 1)
	e.Settle(after(10), Batch{Term: 4, Expired: []ID{1}}, time.Second)
	if _, pending, err := e.Renew(after(10), l); pending == nil {
		t.Errorf("renewed a lease that is being revoked: %v", err)
	}
}

func TestCheckpointsDoNotDelayAnExpiry(t *testing.T) {
	const inherited, lock = 4 * maxBatchLeases, ID(1 << 20)
	e := NewExpirer(func(ID) int { return 1 })
	e.Start(start, 5, 0, func() (all []Lease) {
		for id := range ID(inherited) {
			all = append(all, Lease{ID: id + 1, TTL: 3600})
		}
		return append(all, Lease{ID: lock, TTL: 11})
	})
	b := wantTaken(t, e, after(12), lock)
	e.Revoked(lock)
	checkpoints := 0
	for ; !b.Empty(); b = e.Take(after(12)) {
		checkpoints += len(b.Checkpoints)
		e.Settle(after(12), b, time.Second)
	}
	if checkpoints != inherited {
		t.Errorf("%d checkpoints, want %d", checkpoints, inherited)
	}
}
