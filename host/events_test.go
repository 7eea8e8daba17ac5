package host_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// follow runs a subscription that discards its events, and returns a channel for its error.
func follow(t *testing.T, m *host.Member) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- m.Subscribe(t.Context(), 0, func(uint64, []byte) error { return nil }) }()
	return ended
}

// followChanged runs the loop from the documentation of Member.Changed.
func followChanged(t *testing.T, m *host.Member) <-chan error {
	ended := make(chan error, 1)
	go func() {
		for {
			changed := m.Changed()
			if err := m.Read(t.Context(), func() {}); err != nil {
				ended <- err
				return
			}
			select {
			case <-changed:
			case <-m.Done():
			case <-t.Context().Done():
			}
		}
	}()
	return ended
}

func wantUnavailable(t *testing.T, ended <-chan error, limit time.Duration) {
	t.Helper()
	select {
	case err := <-ended:
		if status.Code(err) != codes.Unavailable {
			t.Errorf("ended with %v, want Unavailable", err)
		}
	case <-time.After(limit):
		t.Errorf("still silent after %v", limit)
	}
}

func TestSubscriptionEndsWhenItsMemberIsCutOff(t *testing.T) {
	for role, name := range map[string]string{"leader": "a", "follower": "b", "learner": "d"} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newJournals(t, journal.inMemory)
				g.runAll(journal{}, "a", "b", "c")
				g.run("d", journal{}, host.Config{Learner: true})
				m := g.members[name]
				subscription, loop := follow(t, m), followChanged(t, m)
				healthy := follow(t, g.members["c"])
				advanceClock(20 * time.Second)
				if len(subscription)+len(loop) > 0 {
					t.Fatal("a subscription to an idle group ended")
				}
				for other := range g.members {
					g.network.Cut(name, other)
				}
				wantUnavailable(t, subscription, 5*time.Second)
				wantUnavailable(t, follow(t, m), 5*time.Second)
				wantUnavailable(t, loop, 15*time.Second)
				if len(healthy) > 0 {
					t.Errorf("a subscription on the majority's side ended: %v", <-healthy)
				}
				_ = g.members["c"].Close()
				wantUnavailable(t, healthy, time.Millisecond)
			})
		})
	}
}

func TestSubscriptionEndsWhenApplyStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, release := newJournals(t, journal.onDisk), make(chan struct{})
		defer close(release)
		g.runAll(journal{}, "a", "b")
		c := g.run("c", journal{line: func(_ host.CommandInfo, command string) (string, error) {
			<-release
			return command, nil
		}}, host.Config{})
		subscription := follow(t, c)
		g.settle()
		g.propose("a", "x")
		wantUnavailable(t, subscription, 5*time.Second)
	})
}

// publisher publishes each command.
func publisher() *host.Disk {
	return host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		b.Publish(command)
		return nil, nil
	})
}

// nextEvent returns the sequence number of the event after the given one.
func nextEvent(t *testing.T, m *host.Member, after uint64) (next uint64, err error) {
	err = m.Subscribe(within(t), after, func(n uint64, _ []byte) error {
		next = n
		return errEnough
	})
	if err == errEnough {
		err = nil
	}
	return next, err
}

func TestSlowSubscriberLosesEventsAndResumesFromARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, state := newGroup(t), publisher()
		g.state = func(string) host.State { return state }
		a := g.start("a", host.Config{Bootstrap: true})
		publish := func(event []byte) {
			if _, err := a.Propose(within(t), event); err != nil {
				t.Fatal(err)
			}
		}
		publish(nil)
		err := a.Subscribe(within(t), 0, func(uint64, []byte) error {
			for range 4 {
				publish(make([]byte, host.MaxEventBytes/4))
			}
			return nil
		})
		if !errors.Is(err, host.ErrEventsLost) || status.Code(err) != codes.OutOfRange {
			t.Fatalf("the slow subscriber got %v", err)
		}
		var last uint64
		err = state.View(func(r *host.Reader) error {
			last = r.LastEvent()
			return nil
		})
		publish(nil)
		if next, nextErr := nextEvent(t, a, last); next != 6 || err != nil || nextErr != nil {
			t.Errorf("after event %d: %d, %v, %v", last, next, err, nextErr)
		}
		if _, err := nextEvent(t, a, 7); !errors.Is(err, host.ErrEventsLost) {
			t.Errorf("after an event that does not exist: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := a.Subscribe(ctx, 6, nil); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("at the deadline: %v", err)
		}
	})
}

func TestRestoreKeepsTimersAndInvalidatesSubscribers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := hosttest.Start(t, alarmConfig(alarmsOnDisk)).Member("a")
		mustPropose(t, old, alarm{Op: "set", After: time.Hour})
		var backup bytes.Buffer
		path := filepath.Join(t.TempDir(), "backup")
		_, err := old.Backup(within(t), &backup)
		if err := errors.Join(err, os.WriteFile(path, backup.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}
		mustPropose(t, old, alarm{Op: "cancel"}) // event 2, which the backup lacks

		g := newGroup(t)
		g.state = func(string) host.State { return alarmsOnDisk() }
		g.network.Advance(2 * time.Hour)
		m := g.start("a", host.Config{RestoreSnapshot: path})
		advanceClock(5 * time.Second)
		for after := range uint64(3) {
			if _, err := nextEvent(t, m, after); !errors.Is(err, host.ErrEventsLost) {
				t.Errorf("after event %d of the old group: %v", after, err)
			}
		}
		if _, err := nextEvent(t, m, m.LastEvent()-1); err != nil {
			t.Errorf("the timer did not fire: %v", err)
		}
	})
}
