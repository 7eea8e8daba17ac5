package fault

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	killsFlag  = flag.Int("kills", 5, "number of times to kill the leader")
	boundsFlag = flag.Bool("bounds", false,
		"fail if a measured time exceeds its limit, instead of only logging it")
)

const (
	// fastFailoverMax is the limit for the 99th percentile of the client's wait after the leader is
	// killed. It is well below the election timeout.
	fastFailoverMax = 300 * time.Millisecond
	// leaderPoll is the polling interval while waiting for a new leader.
	leaderPoll = 5 * time.Millisecond
	// writesBeforeKill is the number of writes each member acknowledges before the leader is
	// killed.
	writesBeforeKill = 30
)

// TestLeaderKills kills the leader with SIGKILL under write load, using the default settings. It
// measures the time until a survivor reports a new leader and the time until a write is
// acknowledged in the new term, both for clients pinned to a survivor and for etcd's Go client with
// all three endpoints. No acknowledged write may be lost.
func TestLeaderKills(t *testing.T) {
	b := startTrial(t, harness.Config{})
	load := b.startWriters(b.newClient().ActiveConnection())
	figures := newTable(fmt.Sprintf("leader killed %d times, default settings", *killsFlag))
	for i := range *killsFlag {
		if err := b.killLeader(t.Context(), figures); err != nil {
			t.Fatalf("kill %d: %v", i+1, err)
		}
		if (i+1)%fullEvery == 0 {
			clear(b.verified)
		}
		if err := b.verifyAll(t.Context()); err != nil {
			t.Fatalf("after kill %d: %v", i+1, err)
		}
	}
	load.Stop()
	must(t, b.final(t.Context()))
	acks, top := b.ledger.totals()
	t.Logf("%d writes acknowledged up to revision %d, none lost\n%v", acks, top,
		figures)
	figures.bound(t, rowSurvivor, 99, fastFailoverMax)
	figures.bound(t, rowClient, 99, fastFailoverMax)
}

// Rows of the table.
const (
	rowLeader   = "a survivor reports a new leader"
	rowSurvivor = "first write by a client pinned to a survivor"
	rowClient   = "first write by etcd's Go client with all three endpoints"
	rowBack     = "restart of the killed member until it serves"
)

// newClient returns etcd's client with all endpoints and the default settings.
func (b *trial) newClient() *clientv3.Client {
	return harness.Connect(b.T, clientv3.Config{Endpoints: b.Endpoints()})
}

// killLeader kills the leader once, records the failover times and restarts the member.
func (b *trial) killLeader(ctx context.Context, figures *table) error {
	if err := b.serving(ctx); err != nil {
		return err
	}
	leader, term, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	if err := b.waitAcks(ctx, seq(b.Size+1), writesBeforeKill); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	survivors := cycle{victims: []int{leader}}.survivors(b.Size)
	waiters := make(map[int]*ackWaiter)
	for _, m := range append([]int{b.Size}, survivors...) {
		waiters[m] = b.ledger.inTerm(m, term+1)
	}
	killed := time.Now()
	if err := b.kill([]int{leader}); err != nil {
		return err
	}
	named, err := b.newLeader(ctx, survivors, term)
	if err != nil {
		return err
	}
	var first time.Time
	for _, m := range survivors {
		at, err := waiters[m].wait(ctx)
		if err != nil {
			return fmt.Errorf("client of survivor m%d: %w", m+1, err)
		}
		if first.IsZero() || at.Before(first) {
			first = at
		}
	}
	client, err := waiters[b.Size].wait(ctx)
	if err != nil {
		return fmt.Errorf("client with all endpoints: %w", err)
	}
	figures.add(rowLeader, named.Sub(killed))
	figures.add(rowSurvivor, first.Sub(killed))
	figures.add(rowClient, client.Sub(killed))
	return b.restartMember(ctx, leader, figures)
}

func (b *trial) restartMember(ctx context.Context, member int, figures *table) error {
	began := time.Now()
	if err := errors.Join(b.start([]int{member}), b.serving(ctx)); err != nil {
		return err
	}
	figures.add(rowBack, time.Since(began))
	return nil
}

// wait blocks until w's condition is met and returns the time at which it was met.
func (w *ackWaiter) wait(ctx context.Context) (time.Time, error) {
	select {
	case <-w.hit:
		return w.at, nil
	case <-ctx.Done():
		return time.Time{}, fmt.Errorf("waiting for an acknowledged write in term %d: %w", w.term,
			ctx.Err())
	}
}

// seq returns the integers from 0 to n-1.
func seq(n int) (out []int) {
	for i := range n {
		out = append(out, i)
	}
	return out
}

func (b *trial) status(ctx context.Context, member int) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(b.conns[member]).Status(ctx, &pb.StatusRequest{})
}

// agreedLeader waits until all members report the same leader and term.
func (b *trial) agreedLeader(ctx context.Context) (member int, term uint64, err error) {
	err = poll.Until(ctx, "the members agree on a leader", func(ctx context.Context) (err error) {
		member, term, err = b.askLeader(ctx, seq(b.Size))
		return err
	})
	return member, term, err
}

// askLeader returns the leader that the given members report. It fails unless they all report the
// same leader and term and the leader is one of them.
func (b *trial) askLeader(ctx context.Context, asked []int) (member int, term uint64, err error) {
	var leader uint64
	ids := make(map[uint64]int)
	for _, m := range asked {
		st, err := b.status(ctx, m)
		if err != nil {
			return 0, 0, fmt.Errorf("status of m%d: %w", m+1, err)
		}
		ids[st.Header.MemberId] = m
		if m == asked[0] {
			leader, term = st.Leader, st.RaftTerm
		}
		if st.Leader == 0 || st.Leader != leader || st.RaftTerm != term {
			return 0, 0, fmt.Errorf("m%d reports leader %x in term %d, but m%d reports %x in "+
				"term %d",
				asked[0]+1, leader, term, m+1, st.Leader, st.RaftTerm)
		}
	}
	member, ok := ids[leader]
	if !ok {
		return 0, 0, fmt.Errorf("leader %x is not among the queried members", leader)
	}
	return member, term, nil
}

// newLeader waits until one of the members reports a leader in a later term and returns the time at
// which it did.
func (b *trial) newLeader(ctx context.Context, asked []int, term uint64) (time.Time, error) {
	for {
		for _, m := range asked {
			st, err := b.status(ctx, m)
			if err == nil && st.Leader != 0 && st.RaftTerm > term {
				return time.Now(), nil
			}
		}
		if err := pause(ctx, leaderPoll); err != nil {
			return time.Time{}, fmt.Errorf("waiting for a new leader: %w", err)
		}
	}
}

// pause waits for d or until ctx is done.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
