package hoststate

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
)

// during calls f as an application command, and returns its error.
func during(s *State, f func(*Effects) error) error {
	return s.Apply(AppendCommand(nil, nil), func([]byte) (session.Reply, uint64) {
		return session.Reply{Err: f(s.Info().Effects)}, 0
	}).Err
}

func TestTimerLimits(t *testing.T) {
	s := newTestState(Versions{Level: EffectsLevel})
	schedule := func(name string, size int) error {
		return during(s, func(e *Effects) error {
			return e.Schedule(name, time.Time{}, make([]byte, size))
		})
	}
	for _, err := range []error{
		schedule(strings.Repeat("n", maxTimerNameBytes+1), 0), schedule("n", maxTimerCommand+1),
	} {
		if !errors.Is(err, replica.ErrTooLarge) {
			t.Errorf("an oversized timer: %v", err)
		}
	}
	s.timers.bytes = MaxTimerBytes - recordOverheadBytes - 1
	if err := errors.Join(schedule("a", 0), schedule("a", 0)); err != nil {
		t.Errorf("set and replace the last timer that fits: %v", err)
	}
	if schedule("b", 0) == nil {
		t.Error("a timer beyond the limit was set")
	}
}

func TestDistantDeadlinesKeepTheirOrder(t *testing.T) {
	s, now := newTestState(Versions{Level: EffectsLevel}), time.Unix(1e9, 0)
	err := during(s, func(e *Effects) error {
		return errors.Join(e.Schedule("never", now.AddDate(9000, 0, 0), []byte("never")),
			e.Schedule("zero", time.Time{}, []byte("zero")))
	})
	fire := AppendTimer(AppendStamp(nil, now, 0))
	first, second := apply(s, fire), apply(s, fire)
	if string(first.Result) != "zero" || second.Result != nil || err != nil {
		t.Errorf("fired %q and %q, %v", first.Result, second.Result, err)
	}
}

func TestTimerAndEventRecords(t *testing.T) {
	s := newTestState(Versions{Level: EffectsLevel})
	_ = during(s, func(e *Effects) error {
		e.Publish([]byte("E"))
		return e.Schedule("N", time.Unix(0, 2), []byte("C"))
	})
	var all []string
	_ = s.Each(func(key, value []byte) error {
		if strings.Contains("tel", string(key[:1])) {
			all = append(all, fmt.Sprintf("%x=%x", key, value))
		}
		return nil
	})
	const want = "744e=000000000000000243 650000000000000001=0045 " +
		"6c=00000000000000010000000000000000"
	if got := strings.Join(all, " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for _, record := range [][2]string{
		{"tN", "short"}, {"l", "short"}, {"e", "\x00"}, {string(eventKey(1)), "\x00"},
	} {
		err := s.Load(func(add func(key, value []byte) error) error {
			return add([]byte(record[0]), []byte(record[1]))
		})
		if err == nil {
			t.Errorf("the record %q was loaded", record)
		}
	}
}

// TestEventNumbersAfterARestoreFromBeforeTheUpgrade covers a group whose predecessor has reached
// the level of events, and used their first numbers, after the backup.
func TestEventNumbersAfterARestoreFromBeforeTheUpgrade(t *testing.T) {
	s := newTestState(Versions{Level: EffectsLevel - 1})
	s.entry.index = 1000
	apply(s, UpgradeCommand(Versions{Level: EffectsLevel}, 1, time.Unix(1, 0)))
	_ = during(s, func(e *Effects) error {
		e.Publish(nil)
		return nil
	})
	s.ExposeEvents()
	if n, _, err := s.EventAfter(0); n != 1001 || err != nil {
		t.Errorf("the first event is %d, %v", n, err)
	}
	if _, _, err := s.EventAfter(1); !errors.Is(err, ErrEventsLost) {
		t.Errorf("after an event of the old group: %v", err)
	}
}
