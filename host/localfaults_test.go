package host_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
)

func TestLocalFailureIsNoRejection(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journal{line: func(host.CommandInfo, string) (string, error) {
			return "", fmt.Errorf("%w: %w", host.ErrLocalFailure, syscall.ENOSPC)
		}}, "a")
		g.runAll(journal{}, "b", "c")
		ctx := host.WithIdempotencyKey(within(t), "k")
		if _, err := g.members["a"].Propose(ctx, []byte("pay")); !errors.Is(err, host.ErrUnknown) {
			t.Errorf("the proposer received %v", err)
		}
		g.wantStopped("a", syscall.ENOSPC, "restart this member")
		if result, err := g.members["b"].Propose(ctx, []byte("pay")); string(result) != "pay" {
			t.Errorf("the retry returned %q, %v", result, err)
		}
		g.runAll(journal{}, "a")
		g.settle()
		g.wantText("pay;", "a", "b", "c")
	})
}

const decade = 10 * 365 * 24 * time.Hour

var timeJournal = journal{line: func(info host.CommandInfo, _ string) (string, error) {
	return info.Time.Format(time.RFC3339Nano), nil
}}

// commandTime returns the timestamp of a command that is proposed on the named member.
func (g *journals) commandTime(name string) time.Time {
	g.t.Helper()
	result, err := g.members[name].Propose(within(g.t), nil)
	at, parseErr := time.Parse(time.RFC3339Nano, string(result))
	if err := errors.Join(err, parseErr); err != nil {
		g.t.Fatal(err)
	}
	return at
}

func TestWrongClockIsOutvoted(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		for _, skew := range []time.Duration{decade, -decade} {
			synctest.Test(t, func(t *testing.T) {
				g := newJournals(t, journal.inMemory)
				g.runAll(timeJournal, names...)
				g.commandTime("a")
				check := func(when string) {
					for _, name := range names {
						began := time.Now() // the proposal may have to wait for an election
						at := g.commandTime(name)
						if began.Sub(at) > time.Second || time.Until(at) > time.Second {
							t.Errorf("%v %v, %s: %s is off by %v", names, skew, when, name,
								at.Sub(began))
						}
					}
				}
				g.members["b"].SkewClock(skew)
				check("at once")
				advanceClock(20 * time.Second)
				check("later")
				b, err := g.open("b", timeJournal, host.Config{})
				if err != nil {
					t.Fatal(err)
				}
				b.SkewClock(skew)
				check("after a restart")
			})
		}
	}
}

func TestTimePassesAfterAClockWasAhead(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.run("a", timeJournal, host.Config{}).SkewClock(decade)
		advanceClock(10 * time.Second)
		if at := g.commandTime("a"); time.Until(at) < decade-time.Hour {
			t.Fatalf("a sole member must use its own clock, but the time is %v", at)
		}
		g.runAll(timeJournal, "a", "b", "c")
		last := g.commandTime("a")
		for _, name := range []string{"a", "b", "c", "a"} {
			advanceClock(20 * time.Second)
			at := g.commandTime(name)
			if passed := at.Sub(last); passed < 15*time.Second || passed > 25*time.Second {
				t.Errorf("on %s, 20 s took %v", name, passed)
			}
			last = at
		}
	})
}
