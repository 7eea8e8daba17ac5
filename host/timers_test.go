package host_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

// alarm is both a command of the alarm clock, and the event that reports it.
type alarm struct {
	Op    string // set, cancel, ring, or reject, which sets the timer and then fails
	Name  string
	ID    int
	After time.Duration
	// Apply sets the following fields.
	Time, Deadline time.Time
	Count          int // of the accepted commands
}

func (a alarm) encode() []byte {
	b, _ := json.Marshal(a)
	return b
}

// effects are the methods that CommandInfo and Batch have in common.
type effects interface {
	Schedule(name string, at time.Time, command []byte) error
	Cancel(name string)
	Publish(event []byte)
}

func applyAlarm(e effects, now time.Time, count *int, command []byte) ([]byte, error) {
	var a alarm
	if err := json.Unmarshal(command, &a); err != nil {
		return nil, err
	}
	a.Time, a.Count = now, *count+1
	switch a.Op {
	case "set", "reject":
		a.Deadline = now.Add(a.After)
		ring := alarm{Op: "ring", Name: a.Name, ID: a.ID, Deadline: a.Deadline}
		if err := e.Schedule(a.Name, a.Deadline, ring.encode()); err != nil {
			return nil, err
		}
	case "cancel":
		e.Cancel(a.Name)
	}
	e.Publish(a.encode())
	if a.Op == "reject" {
		return nil, errors.New("rejected")
	}
	*count++
	return nil, nil
}

type alarmsInMemory struct {
	counter
	info host.CommandInfo
}

func (a *alarmsInMemory) SetCommandInfo(info host.CommandInfo) { a.info = info }

func (a *alarmsInMemory) Apply(command []byte) ([]byte, error) {
	return applyAlarm(a.info, a.info.Time, &a.N, command)
}

type alarmsOnEngine struct{ counterEngine }

func (a *alarmsOnEngine) Apply(info host.CommandInfo, command []byte) ([]byte, error) {
	return applyAlarm(info, info.Time, &a.pending.N, command)
}

func alarmsOnDisk() host.State {
	return host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		n, _ := strconv.Atoi(string(b.Get([]byte("n"))))
		result, err := applyAlarm(b, b.Time(), &n, command)
		b.Set([]byte("n"), strconv.AppendInt(nil, int64(n), 10))
		return result, err
	})
}

var alarmKinds = map[string]func() host.State{
	"InMemory": func() host.State { return host.InMemory(&alarmsInMemory{}) },
	"OnDisk":   alarmsOnDisk,
	"OnEngine": func() host.State { return host.OnEngine(&alarmsOnEngine{}) },
}

func alarmConfig(state func() host.State) func() host.Config {
	return func() host.Config {
		return host.Config{
			State: state(), TickInterval: 50 * time.Millisecond,
			Logger: slog.New(slog.DiscardHandler),
		}
	}
}

func mustPropose(t *testing.T, m *host.Member, a alarm) {
	t.Helper()
	if _, err := m.Propose(within(t), a.encode()); err != nil {
		t.Fatal(err)
	}
}

var errEnough = errors.New("enough events")

// alarmsOf returns all events that the group has published.
func alarmsOf(t *testing.T, m *host.Member) (all []alarm) {
	t.Helper()
	var last uint64
	if err := m.Read(within(t), func() { last = m.LastEvent() }); err != nil {
		t.Fatal(err)
	}
	err := m.Subscribe(within(t), 0, func(n uint64, event []byte) error {
		all = append(all, alarm{})
		if err := json.Unmarshal(event, &all[len(all)-1]); err != nil || n < last {
			return err
		}
		return errEnough
	})
	if err != errEnough {
		t.Fatalf("subscribe on %s: %v", m.Name(), err)
	}
	return all
}

// checkAlarms replays the events on a naive model, which must have no timer left at the end.
func checkAlarms(t *testing.T, all []alarm) (rung int) {
	t.Helper()
	pending := make(map[string]alarm)
	for i, a := range all {
		if a.Count != i+1 || a.Op == "reject" {
			t.Fatalf("event %d is %+v", i+1, a)
		}
		set := pending[a.Name]
		delete(pending, a.Name)
		switch a.Op {
		case "set":
			pending[a.Name] = a
		case "ring":
			rung++
			if set.Op == "" || set.ID != a.ID || a.Time.Before(set.Deadline) {
				t.Fatalf("%+v fired, but the timer was %+v", a, set)
			}
			for _, other := range pending {
				if other.Deadline.Before(a.Deadline) {
					t.Fatalf("%+v fired before %+v", a, other)
				}
			}
		}
	}
	if len(pending) > 0 {
		t.Fatalf("these timers never fired: %+v", pending)
	}
	return rung
}

// TestTimersAndSubscriptionsUnderFaults sets timers and follows the events during failovers,
// partitions, crashes, restarts, and replacements, which receive a snapshot.
func TestTimersAndSubscriptionsUnderFaults(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	for kind, state := range alarmKinds {
		for seed := range testrun.Size[uint64](1, 12) {
			t.Run(fmt.Sprint(kind, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testAlarmsUnderFaults(t, state, seed) })
			})
		}
	}
}

func testAlarmsUnderFaults(t *testing.T, state func() host.State, seed uint64) {
	g, names := hosttest.Start(t, alarmConfig(state)), []string{"a", "b", "c"}
	var members [3]atomic.Pointer[host.Member]
	for i, name := range names {
		members[i].Store(g.Member(name))
	}
	var (
		clients      sync.WaitGroup
		acknowledged []int
		received     []string
	)
	defer clients.Wait()
	following, stopFollowing := context.WithCancel(t.Context())
	defer stopFollowing()
	writing, stopWriting := context.WithCancel(following)
	defer stopWriting()
	clients.Go(func() {
		random := rand.New(rand.NewPCG(seed, 1))
		for id := 1; wait.For(writing, 40*time.Millisecond); id++ {
			a := alarm{
				Op:   []string{"set", "set", "set", "cancel", "reject"}[random.IntN(5)],
				Name: fmt.Sprint(random.IntN(40)), ID: id,
				After: time.Duration(random.IntN(4000)) * time.Millisecond,
			}
			ctx, cancel := context.WithTimeout(writing, 300*time.Millisecond)
			if _, err := members[random.IntN(3)].Load().Propose(ctx, a.encode()); err == nil {
				acknowledged = append(acknowledged, id)
			}
			cancel()
		}
	})
	clients.Go(func() {
		for i := 0; wait.For(following, 10*time.Millisecond); i++ {
			err := members[i%3].Load().Subscribe(following, uint64(len(received)),
				func(n uint64, event []byte) error {
					received = append(received, string(event))
					if n != uint64(len(received)) {
						t.Errorf("event %d has the number %d", len(received), n)
					}
					return nil
				})
			if host.HTTPStatus(err) != 503 && following.Err() == nil {
				t.Errorf("the subscription ended with %v", err)
			}
		}
	})

	random := rand.New(rand.NewPCG(seed, 2))
	for step := range 12 {
		i := random.IntN(3)
		if random.IntN(2) == 0 {
			i = slices.Index(names, g.Leader())
		}
		switch step % 4 {
		case 0:
			g.Isolate(names[i])
		case 1:
			g.Crash(names[i])
		case 2:
			g.Wipe(names[i])
		case 3: // no quorum
			g.Crash(names[i])
			g.Isolate(names[(i+1)%3])
		}
		advanceClock(time.Duration(random.IntN(6000)) * time.Millisecond)
		g.Heal()
		if step%4 != 0 {
			g.Restart(names[i])
			members[i].Store(g.Member(names[i]))
		}
		if err := g.Member(names[i]).WaitReady(within(t)); err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		advanceClock(time.Duration(random.IntN(1000)) * time.Millisecond)
	}
	stopWriting()
	advanceClock(10 * time.Second)
	stopFollowing()
	clients.Wait()

	all := alarmsOf(t, g.Member("a"))
	if rung := checkAlarms(t, all); rung < 20 {
		t.Errorf("only %d timers fired", rung)
	}
	for _, id := range acknowledged {
		if !slices.ContainsFunc(all, func(a alarm) bool { return a.ID == id }) {
			t.Errorf("command %d has no event", id)
		}
	}
	same := func(a alarm, event string) bool { return string(a.encode()) == event }
	for _, name := range names {
		if !slices.EqualFunc(alarmsOf(t, g.Member(name)), received, same) {
			t.Errorf("the events of %s differ from the %d that were received", name, len(received))
		}
	}
}

func TestTimersFireOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := hosttest.Start(t, alarmConfig(alarmsOnDisk))
		mustPropose(t, g.Member("a"), alarm{Op: "set", Name: "late", After: time.Hour})
		mustPropose(t, g.Member("b"), alarm{Op: "set", Name: "soon", After: 10 * time.Millisecond})
		advanceClock(time.Second)
		g.Advance(24 * time.Hour)
		all := alarmsOf(t, g.Member("c"))
		checkAlarms(t, all)
		for _, a := range all[2:] {
			if !a.Time.Equal(a.Deadline) {
				t.Errorf("%s fired %v late", a.Name, a.Time.Sub(a.Deadline))
			}
		}
	})
}

func TestOverdueTimersFireAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := hosttest.Start(t, alarmConfig(alarmsOnDisk))
		const timers = 600 // more than the leader proposes at once
		for i := range timers {
			mustPropose(t, g.Member("a"), alarm{Op: "set", Name: fmt.Sprint(i), After: time.Hour})
		}
		for _, name := range []string{"a", "b", "c"} {
			g.Crash(name)
		}
		g.Network.Advance(2 * time.Hour)
		g.Restart("a")
		g.Restart("b")
		advanceClock(10 * time.Second)
		if rung := checkAlarms(t, alarmsOf(t, g.Member("a"))); rung != timers {
			t.Errorf("%d timers fired", rung)
		}
	})
}

func TestTimersAndEventsWaitForTheFeatureLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		current := alarmConfig(alarmsOnDisk)
		g := hosttest.Start(t, func() host.Config { return host.AtLevel(3, current()) })
		g.NewConfig = current
		g.Restart("a")
		g.Restart("b")
		a := g.Member("a")
		mustPropose(t, a, alarm{Op: "cancel"}) // its event is discarded
		if _, err := a.Propose(within(t), alarm{Op: "set"}.encode()); err == nil {
			t.Error("a timer was set at level 3")
		}
		if err := a.Subscribe(within(t), 0, nil); !errors.Is(err, host.ErrUpgradePending) {
			t.Errorf("Subscribe at level 3: %v", err)
		}
		g.Restart("c")
		advanceClock(5 * time.Second)
		mustPropose(t, a, alarm{Op: "set"})
		g.Advance(0)
		if all := alarmsOf(t, a); len(all) != 2 || all[1].Op != "ring" {
			t.Errorf("the events are %+v", all)
		}
	})
}

func TestHeldGroupHasTheTime(t *testing.T) {
	for _, firstLevel := range []uint64{0, 4} {
		synctest.Test(t, func(t *testing.T) {
			g, held := newJournals(t, journal.inMemory), host.Config{HoldUpgrade: true}
			j := journal{line: func(info host.CommandInfo, _ string) (string, error) {
				return fmt.Sprint(info.Time.IsZero(), info.Version), nil
			}}
			if firstLevel == 0 { // bootstrapped by an earlier release
				g.run("a", j, host.AtLevel(0, held))
				j.max = 1
			}
			g.run("a", j, held)
			if firstLevel == 0 {
				g.settle()
			}
			g.propose("a", "")
			g.wantText("false 0;", "a")
		})
	}
}

// One timer fires before the disaster, and one after it. Neither may fire twice, or be lost.
func TestTimersSurviveDisasterRecovery(t *testing.T) {
	for _, kind := range []string{"InMemory", "OnDisk"} {
		for _, force := range []bool{false, true} {
			store, err := archive.OpenDirectory(t.TempDir(), false)
			if err != nil {
				t.Fatal(err)
			}
			synctest.Test(t, func(t *testing.T) {
				g := newJournals(t, func(journal) host.State { return alarmKinds[kind]() })
				a := g.run("a", journal{}, host.Config{Archive: &archive.Config{Store: store}})
				mustPropose(t, a, alarm{Op: "set", Name: "before", After: time.Second})
				mustPropose(t, a, alarm{Op: "set", Name: "after", After: 30 * time.Second})
				g.settle()
				if err := a.Archive().Wait(within(t), a.Applied()); err != nil {
					t.Fatal(err)
				}
				g.network.Crash("a")
				_ = a.Close()
				recovery := host.Config{ForceNewCluster: true}
				if !force {
					g.network.Wipe("a")
					recovery = host.Config{RestoreArchive: store}
				}
				g.run("a", journal{}, recovery)
				b := g.run("b", journal{}, host.Config{})
				first := b.LastEvent()
				advanceClock(time.Minute)
				var rung alarm
				_ = b.Subscribe(within(t), first, func(_ uint64, event []byte) error {
					return errors.Join(errEnough, json.Unmarshal(event, &rung))
				})
				if rung.Name != "after" || rung.Count != 4 || b.LastEvent() != first+1 {
					t.Errorf("%s, forced %t: %d events, from %+v", kind, force, b.LastEvent()-first,
						rung)
				}
			})
		}
	}
}

func TestWrongClockOfTheLeaderDoesNotFireTimers(t *testing.T) {
	for _, skew := range []time.Duration{decade, -decade} {
		synctest.Test(t, func(t *testing.T) {
			g := newJournals(t, func(journal) host.State { return alarmsOnDisk() })
			g.runAll(journal{}, "a", "b", "c")
			a := g.members["a"]
			mustPropose(t, a, alarm{Op: "set", After: 30 * time.Second})
			a.SkewClock(skew)
			for _, want := range []int{1, 2} {
				advanceClock(20 * time.Second)
				if all := alarmsOf(t, a); len(all) != want {
					t.Errorf("with a skew of %v, the events are %+v", skew, all)
				}
			}
		})
	}
}
