package host_test

import (
	"errors"
	"fmt"
	"hash/crc64"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

// faulty returns a journal that appends suffix to the command "x".
func faulty(suffix string) journal {
	return journal{line: func(_ host.CommandInfo, command string) (string, error) {
		if command == "x" {
			command += suffix
		}
		return command, nil
	}}
}

// unversioned is journalAt(0) after a careless change: it accepts the command "new" at once.
var unversioned = journal{}

func TestDivergedMemberStops(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"a", "c", "learner"} { // a is the leader
		t.Run(bad, func(t *testing.T) {
			eachJournalKind(t, func(t *testing.T, g *journals) {
				names := []string{"a", "b", "c", "learner"}
				for _, name := range names {
					j := unversioned
					if name == bad {
						j = journalAt(0)
					}
					g.run(name, j, host.Config{Learner: name == "learner"})
				}
				_, _ = g.members["b"].Propose(within(t), []byte("new"))
				g.wantStopped(bad, host.ErrDiverged, "delete data/"+bad)
				// Replaying the log with this program would give the right results.
				if _, err := g.open(bad, unversioned, host.Config{}); err != nil {
					t.Fatal(err)
				}
				g.wantStopped(bad, host.ErrDiverged, "delete data/"+bad)
				g.propose("b", "2")
				g.settle()
				g.wantText("new;2;", slices.DeleteFunc(slices.Clone(names), func(name string) bool {
					return name == bad
				})...)
				if bad != "a" { // the remedy
					g.network.Wipe(bad)
					g.runAll(unversioned, bad)
					g.wantText("new;2;", bad)
				}
			})
		})
	}
}

// TestDivergenceSurvivesRestart upgrades the member that rejected a command before the check runs.
func TestDivergenceSurvivesRestart(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(unversioned, "a", "b")
		g.runAll(journalAt(0), "c")
		g.propose("a", "new")
		_, _ = g.members["c"].Query(within(t), nil)
		if _, err := g.open("c", unversioned, host.Config{}); err != nil {
			t.Fatal(err)
		}
		g.wantStopped("c", host.ErrDiverged, "delete data/c")
		g.wantText("new;", "a", "b")
	})
}

// hashedJournal is a journal with a StateHash.
type hashedJournal struct{ journal }

func (j *hashedJournal) StateHash(uint64) uint64 {
	return crc64.Checksum([]byte(j.text), crc64.MakeTable(crc64.ISO))
}

func TestDivergedWritesAreDetected(t *testing.T) {
	for name, kind := range map[string]func(journal) host.State{
		"StateHasher": func(j journal) host.State { return host.InMemory(&hashedJournal{j}) },
		"OnDisk":      journal.onDisk,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newJournals(t, kind)
				g.runAll(journal{}, "a", "b")
				g.runAll(journal{hidden: "?"}, "c")
				g.propose("a", "x")
				g.wantStopped("c", host.ErrDiverged, "delete data/c")
				g.wantText("x;", "a", "b")
			})
		})
	}
}

func TestDivergenceWithoutMajority(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint(len(names)), func(t *testing.T) {
			eachJournalKind(t, func(t *testing.T, g *journals) {
				for _, name := range names {
					g.runAll(faulty(name), name)
				}
				g.propose("a", "x")
				g.settle()
				if _, err := g.open("b", faulty("b"), host.Config{}); err != nil {
					t.Fatal(err)
				}
				for _, name := range names {
					g.wantNotServing(name, host.ErrDiverged)
				}
				for _, name := range names[1:] { // the remedy
					g.settle()
					if err := g.members["a"].Remove(within(t), name); err != nil {
						t.Fatal(err)
					}
				}
				g.settle()
				g.wantText("xa;", "a")
			})
		})
	}
}

func TestReturningVoterDecidesDivergence(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(faulty("?"), "a")
		g.runAll(journal{}, "b", "c")
		_ = g.members["c"].Close()
		g.propose("a", "x")
		g.settle()
		g.wantNotServing("a", host.ErrDiverged)
		g.wantNotServing("b", host.ErrDiverged)
		if _, err := g.open("c", journal{}, host.Config{}); err != nil {
			t.Fatal(err)
		}
		g.wantStopped("a", host.ErrDiverged, "delete data/a")
		g.settle()
		g.wantText("x;", "b", "c")
	})
}

func TestMemberThatStoppedOnDivergenceCanReturn(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journal{}, "a", "b")
		g.runAll(faulty("?"), "c")
		g.propose("a", "x")
		g.wantStopped("c", host.ErrDiverged, `starting with "x"`)
		if g.members["c"].Divergence() == nil || g.members["a"].Divergence() != nil {
			t.Error("only c must report the divergence")
		}
		g.run("c", faulty("?"), host.Config{SkipDivergenceCheck: true})
		g.propose("c", "y")
		g.wantText("x?;y;", "c")
	})
}

func TestSkipDivergenceCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, skip := newJournals(t, journal.inMemory), host.Config{SkipDivergenceCheck: true}
		g.runAll(faulty("a"), "a")
		g.run("learner", faulty("l"), host.Config{Learner: true, SkipDivergenceCheck: true})
		g.runAll(faulty("b"), "b")
		g.propose("a", "x")
		g.settle()
		g.wantNotServing("a", host.ErrDiverged)
		g.run("b", faulty("b"), skip)
		g.settle()
		g.propose("a", "x")
		g.settle()
		for _, name := range []string{"a", "b", "learner"} {
			g.wantText(fmt.Sprintf("x%.1s;x%.1[1]s;", name), name)
		}
	})
}

func TestDivergedReplayStops(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journalAt(0), "a")
		g.wantRejected("a", "new")
		g.propose("a", "old")
		g.settle()
		g.network.Crash("a")
		for range 2 {
			if _, err := g.open("a", unversioned, host.Config{}); err != nil {
				t.Fatal(err)
			}
			g.wantStopped("a", host.ErrDiverged, "restart the previous program")
		}
		g.runAll(journalAt(0), "a")
		g.wantText("old;", "a")
	})
}

func TestRecallChecksVersionAndResults(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		place, err := archive.OpenDirectory(t.TempDir(), false)
		if err != nil {
			t.Fatal(err)
		}
		cfg := host.Config{Archive: &archive.Config{Store: place}}
		g.run("a", journalAt(1), cfg)
		g.settle() // for the base snapshot
		g.wantRejected("a", "new")
		_ = g.members["a"].Close()
		recall := func(j journal, want error) {
			t.Helper()
			state := g.kind(j)
			done, err := host.Recall(within(t), place, archive.Point{}, state)
			if want == host.ErrDiverged && err == nil {
				err = done.Diverged
			} else if want == host.ErrDiverged || err == nil && done.Diverged != nil {
				t.Fatalf("Recall returned %+v, %v", done, err)
			}
			if !errors.Is(err, want) {
				t.Fatalf("Recall returned %v, want %v", err, want)
			}
			forgetRecalled(t, state)
		}
		recall(journal{max: 2}, host.ErrDiverged)
		state := g.kind(journal{max: 2})
		if _, err := host.Retrace(within(t), place, archive.Point{}, archive.Point{},
			state); err != nil {
			t.Errorf("Retrace returned %v", err)
		}
		forgetRecalled(t, state)

		g.run("a", journalAt(2), cfg)
		g.wantVersion(2)
		g.propose("a", "new")
		_ = g.members["a"].Close()
		recall(journalAt(1), host.ErrVersion)
		recall(journalAt(2), nil)

		state = g.kind(journalAt(2))
		if _, err := host.Recall(within(t), place, archive.Point{}, state); err != nil {
			t.Fatal(err)
		}
		restored := newJournals(t, func(journal) host.State { return state })
		restored.run("a", journal{}, host.Config{HoldUpgrade: true})
		restored.kind = g.kind
		restored.runAll(journalAt(2), "b", "c")
		restored.propose("b", "new")
		restored.wantVersion(2)
		restored.wantText("new;new;", "a", "b", "c")
	})
}

func forgetRecalled(t *testing.T, state host.State) {
	if d, ok := state.(*host.Disk); ok {
		if err := d.Forget(); err != nil {
			t.Error(err)
		}
	}
}

// TestNoFalseDivergence runs a deterministic program through random crashes, restarts, upgrades and
// replacements, which receive a snapshot.
func TestNoFalseDivergence(t *testing.T) {
	t.Parallel()
	for seed := range testrun.Size[uint64](1, 2) {
		eachJournalKind(t, func(t *testing.T, g *journals) {
			random, names := rand.New(rand.NewPCG(seed, 1)), []string{"a", "b", "c"}
			program := func(step int) journal {
				return journal{max: uint64(step / 8), line: func(i host.CommandInfo, c string) (
					string, error,
				) {
					if i.Index%5 == 0 {
						return "", fmt.Errorf("rejected by the program of step %d", step)
					}
					return fmt.Sprint(c, i.Version, i.Time.UnixMilli()%1000), nil
				}}
			}
			g.runAll(program(0), names...)
			for step := range 30 {
				name := names[random.IntN(len(names))]
				_, _ = g.members[name].Propose(within(t), []byte("x")) // may be rejected
				time.Sleep(time.Duration(random.IntN(600)) * time.Millisecond)
				if err := g.members[name].Err(); err != nil {
					t.Fatalf("seed %d, step %d: %s stopped: %v", seed, step, name, err)
				}
				switch action := random.IntN(4); {
				case action == 0:
					continue
				case action == 1:
					g.network.Crash(name)
				case action == 2 && name != "a":
					_ = g.members[name].Close()
					g.network.Wipe(name)
				}
				g.runAll(program(step), name)
			}
			g.settle()
			text, _ := g.members["a"].Query(within(t), nil)
			g.wantText(string(text), names...)
		})
	}
}
