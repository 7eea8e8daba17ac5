package member_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// leader is a Member that is always the leader.
type leader struct{ cutOver, done chan struct{} }

func newLeader() leader { return leader{make(chan struct{}), make(chan struct{})} }

func (leader) Leadership() core.Status { return core.Status{Role: replica.Leader} }

func (leader) LeaderChanged() (group.MemberID, <-chan struct{}) { return 1, nil }

func (l leader) AwaitCutover(ctx context.Context) bool {
	select {
	case <-l.cutOver:
		return true
	case <-ctx.Done():
		return false
	}
}

func TestSupervisorStopOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, events := newLeader(), make(chan string, 5)
		s := supervisor.New(m, m.done)
		s.Start(func(s *supervisor.Supervisor) {
			s.AfterStop(func() { events <- "after" })
			s.BeforeStop(func() {
				synctest.Wait()
				events <- "before"
			})
			s.Go(func(ctx context.Context) {
				<-ctx.Done()
				events <- context.Cause(ctx).Error()
				<-m.done
				synctest.Wait()
				events <- "returned"
			})
		})
		failure := errors.New("failed to close")
		err := s.Stop(func() error {
			synctest.Wait()
			events <- "closed"
			close(m.done)
			return failure
		})
		got := []string{<-events, <-events, <-events, <-events, <-events}
		want := []string{"before", replica.ErrStopped.Error(), "closed", "returned", "after"}
		if !errors.Is(err, failure) || !slices.Equal(got, want) {
			t.Errorf("got %q and %v, want %q and %v", got, err, want, failure)
		}
	})
}

func TestTasksWaitForTheirEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newLeader()
		s := supervisor.New(m, m.done)
		var runs atomic.Int32
		count := func(context.Context) { runs.Add(1) }
		expect := func(when string, want int32) {
			t.Helper()
			synctest.Wait()
			if got := runs.Swap(0); got != want {
				t.Errorf("%s: %d runs, want %d", when, got, want)
			}
		}
		s.GoWhenStarted(func() { runs.Add(1) })
		expect("before the start", 0)
		s.Start(func(s *supervisor.Supervisor) {
			s.GoAfterCutover(count)
			s.GoWhileLeader(count)
			s.GoEvery(time.Second, count)
		})
		expect("after the start", 1)
		close(m.cutOver)
		expect("after the cutover", 2)
		time.Sleep(3 * time.Second)
		expect("after three intervals", 3)
		close(m.done)
		time.Sleep(3 * time.Second)
		expect("after the member has stopped", 0)
		_ = s.Stop(func() error { return nil })
	})
}

func TestFailedOpenReleasesCallbacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine stays blocked
		m := newLeader()
		supervisor.New(m, m.done).GoWhenStarted(func() { t.Error("the callback ran") })
		close(m.done)
	})
}
