package member_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/group"
)

// changing is a member whose leader changes.
type changing struct {
	membertest.Engine
	mu   sync.Mutex
	next chan struct{}
}

func (m *changing) LeaderChanged() (group.MemberID, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Leader, m.next
}

func (m *changing) lead(id group.MemberID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Leader = id
	close(m.next)
	m.next = make(chan struct{})
}

// TestAwaitLeaderless checks that a stream survives one election, and is closed after three
// election timeouts without a leader, regardless of failed elections.
func TestAwaitLeaderless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &changing{Engine: membertest.Engine{Leader: 1}, next: make(chan struct{})}
		s := local.New(local.Config{ElectionTimeout: time.Second})
		s.Engine = m
		began := time.Now()
		ended := make(chan error, 1)
		ctx, cancel := context.WithCancelCause(t.Context())
		go func() { ended <- s.AwaitLeaderless(ctx) }()
		after := func(d time.Duration) {
			time.Sleep(d - time.Since(began))
			synctest.Wait()
		}
		after(time.Minute) // time with a leader does not count
		m.lead(0)
		after(time.Minute + 2*time.Second)
		m.lead(2)
		after(2 * time.Minute)
		m.lead(0)
		for i := range 5 {
			after(2*time.Minute + time.Duration(i+1)*500*time.Millisecond)
			m.lead(0) // failed elections
		}
		select {
		case err := <-ended:
			t.Fatalf("returned after %v: %v", time.Since(began), err)
		default:
		}
		if err := <-ended; err != nil || time.Since(began) != 2*time.Minute+3*time.Second {
			t.Errorf("returned after %v: %v", time.Since(began), err)
		}
		gone := errors.New("the client is gone")
		go func() { ended <- s.AwaitLeaderless(ctx) }()
		cancel(gone)
		if err := <-ended; !errors.Is(err, gone) {
			t.Errorf("got %v", err)
		}
	})
}
