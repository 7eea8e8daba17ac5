package host_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// journal is a program that appends a line to its text for each command.
type journal struct {
	max uint64
	// line returns the line, which is also the result. nil returns the command.
	line func(info host.CommandInfo, command string) (string, error)
	// hidden is appended to the text but not returned.
	hidden string

	info host.CommandInfo
	text string
}

func (j *journal) MaxVersion() uint64                   { return j.max }
func (j *journal) SetCommandInfo(info host.CommandInfo) { j.info = info }
func (j *journal) Snapshot(w io.Writer) error           { return json.NewEncoder(w).Encode(j.text) }
func (j *journal) Query([]byte) ([]byte, error)         { return []byte(j.text), nil }

func (j *journal) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&j.text) }

func (j *journal) Apply(command []byte) (result []byte, err error) {
	line := string(command)
	if j.line != nil {
		if line, err = j.line(j.info, line); err != nil {
			return nil, err
		}
	}
	j.text += line + j.hidden + ";"
	return []byte(line), nil
}

func (j journal) inMemory() host.State { return host.InMemory(&j) }

func (j journal) onDisk() host.State {
	d := host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		j.info = host.CommandInfo{Index: b.Index(), Time: b.Time(), Version: b.Version()}
		j.text = string(b.Get([]byte("text")))
		result, err := j.Apply(command)
		b.Set([]byte("text"), []byte(j.text))
		return result, err
	})
	d.MaxVersion = j.max
	d.Query = func(r *host.Reader, _ []byte) ([]byte, error) { return r.Get([]byte("text")), nil }
	return d
}

// journalAt returns the release of a journal that accepts the command "new" from version 2 on.
func journalAt(version uint64) journal {
	return journal{max: version, line: func(info host.CommandInfo, c string) (string, error) {
		if c == "new" && min(info.Version, version) < 2 {
			return "", fmt.Errorf("release %d does not accept this command", version)
		}
		return c, nil
	}}
}

// journals is a group of journals on a fake clock.
type journals struct {
	*group
	kind func(journal) host.State
}

func newJournals(t *testing.T, kind func(journal) host.State) *journals {
	return &journals{group: newGroup(t), kind: kind}
}

func eachJournalKind(t *testing.T, test func(t *testing.T, g *journals)) {
	for name, kind := range map[string]func(journal) host.State{
		"InMemory": journal.inMemory, "OnDisk": journal.onDisk,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newJournals(t, kind)) })
		})
	}
}

// open starts or restarts a member. Member a bootstraps the group.
func (g *journals) open(name string, j journal, cfg host.Config) (*host.Member, error) {
	if old := g.members[name]; old != nil {
		_ = old.Close()
	}
	if cfg.Bootstrap = name == "a"; !cfg.Bootstrap {
		cfg.Join = []string{hosttest.Address("a")}
	}
	cfg.State, cfg.Logger, cfg.TickInterval = g.kind(j), g.logger(name), 50*time.Millisecond
	m, err := host.Open(g.network.Config(name, cfg))
	if err == nil {
		g.t.Cleanup(func() { _ = m.Close() })
		g.members[name] = m
	}
	return m, err
}

// run is like open, and waits until the member is ready.
func (g *journals) run(name string, j journal, cfg host.Config) *host.Member {
	g.t.Helper()
	m, err := g.open(name, j, cfg)
	if err == nil {
		err = m.WaitReady(within(g.t))
	}
	if err != nil {
		g.t.Fatalf("start %s: %v", name, err)
	}
	return m
}

func (g *journals) runAll(j journal, names ...string) {
	g.t.Helper()
	for _, name := range names {
		g.run(name, j, host.Config{})
	}
}

func (g *journals) propose(name, command string) {
	g.t.Helper()
	if _, err := g.members[name].Propose(within(g.t), []byte(command)); err != nil {
		g.t.Fatalf("propose %q on %s: %v", command, name, err)
	}
}

func (g *journals) wantRejected(name, command string) {
	g.t.Helper()
	_, err := g.members[name].Propose(within(g.t), []byte(command))
	if _, rejected := errors.AsType[*host.Rejected](err); !rejected {
		g.t.Fatalf("propose %q on %s: %v, want a rejection", command, name, err)
	}
}

// settle leaves time for an upgrade or for the detection of a divergence.
func (g *journals) settle() { time.Sleep(5 * time.Second) }

func (g *journals) wantText(want string, names ...string) {
	g.t.Helper()
	for _, name := range names {
		got, err := g.members[name].Query(within(g.t), nil)
		if err != nil || string(got) != want {
			g.t.Fatalf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}

func (g *journals) wantVersion(want uint64) {
	g.t.Helper()
	g.settle()
	if got := g.members["a"].Version(); got != want {
		g.t.Fatalf("the group is at version %d, want %d", got, want)
	}
}

// wantStopped checks that a member stops within 10 s and then serves nothing.
func (g *journals) wantStopped(name string, want error, remedy string) {
	g.t.Helper()
	m := g.members[name]
	select {
	case <-m.Done():
	case <-time.After(10 * time.Second):
		g.t.Fatalf("%s is still running", name)
	}
	if err := m.Err(); !errors.Is(err, want) || !strings.Contains(err.Error(), remedy) {
		g.t.Fatalf("%s stopped with %v, want %v and %q", name, err, want, remedy)
	}
	g.wantNotServing(name, want)
}

func (g *journals) wantNotServing(name string, want error) {
	g.t.Helper()
	m, ctx := g.members[name], within(g.t)
	served := func() { g.t.Errorf("%s serves its state", name) }
	m.ReadStale(served)
	_, proposeErr := m.Propose(ctx, []byte("refused"))
	_, queryErr := m.Query(ctx, nil)
	for _, err := range []error{m.Read(ctx, served), proposeErr, queryErr} {
		if !errors.Is(err, want) {
			g.t.Fatalf("%s returned %v, want %v", name, err, want)
		}
	}
}

func TestVersionRisesWhenAllMembersSupportIt(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journalAt(1), "a", "b", "c")
		g.run("learner", journalAt(1), host.Config{Learner: true})
		g.runAll(journalAt(2), "c", "b", "a")
		g.wantRejected("a", "new")
		g.wantVersion(1) // because of the learner

		_ = g.members["c"].Close() // after its announcement, to be rolled back
		g.runAll(journalAt(2), "learner")
		g.wantVersion(1)
		g.runAll(journalAt(1), "c")
		g.wantVersion(1)

		g.runAll(journalAt(3), "c")
		g.wantVersion(2)
		g.propose("b", "new")
		g.settle()
		g.wantText("new;", "a", "b", "c", "learner")
	})
}

func TestHoldUpgradeKeepsRollbackPossible(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journalAt(1), "a", "b", "c")
		g.run("c", journalAt(2), host.Config{HoldUpgrade: true})
		g.runAll(journalAt(2), "b", "a")
		g.wantVersion(1)
		g.runAll(journalAt(1), "b")
		g.propose("b", "old")
		g.runAll(journalAt(2), "b", "c")
		g.wantVersion(2)
		g.wantText("old;", "a", "b", "c")
	})
}

func TestOlderProgramIsRejected(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		const remedy = "run a program that supports version 2"
		g.runAll(journalAt(1), "a", "b", "c")
		g.runAll(journalAt(2), "a", "b", "c")
		g.wantVersion(2)
		g.propose("a", "new")

		g.network.Crash("c") // the upgrade is only in its Raft log
		if _, err := g.open("c", journalAt(1), host.Config{}); err == nil {
			g.wantStopped("c", host.ErrVersion, remedy)
		} else if !errors.Is(err, host.ErrVersion) {
			t.Fatal(err)
		}
		g.runAll(journalAt(2), "c")

		_, err := g.open("c", journalAt(1), host.Config{}) // the upgrade is in its state
		if !errors.Is(err, host.ErrVersion) || !strings.HasSuffix(err.Error(), remedy) {
			t.Fatalf("Open returned %v", err)
		}

		if _, err := g.open("d", journalAt(1), host.Config{}); err != nil { // it gets a snapshot
			t.Fatal(err)
		}
		g.wantStopped("d", host.ErrVersion, remedy)
		g.runAll(journalAt(2), "c", "d")
		g.wantText("new;", "a", "b", "c", "d")
	})
}

func TestReplaySeesTheVersionOfEachCommand(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journalAt(1), "a")
		g.wantRejected("a", "new")
		for _, want := range []string{"new;", "new;new;"} {
			g.network.Crash("a")
			g.runAll(journalAt(2), "a")
			g.wantVersion(2)
			g.propose("a", "new")
			g.wantText(want, "a")
		}
	})
}

func TestCommandTimeIsReplicated(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		j := journal{line: func(info host.CommandInfo, _ string) (string, error) {
			return info.Time.Format(time.RFC3339Nano), nil
		}}
		want := ""
		for _, name := range []string{"a", "b", "c"} {
			g.runAll(j, name)
			want += time.Now().UTC().Format(time.RFC3339Nano) + ";"
			g.propose(name, "")
			time.Sleep(time.Second)
		}
		g.network.Crash("b")
		g.runAll(j, "b")
		g.wantText(want, "a", "b", "c")
	})
}

func TestChangedCoversCommandsAndSnapshots(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		a := g.run("a", journal{}, host.Config{})
		g.propose("a", "1")
		g.network.Cut("a", "b")
		b, err := g.open("b", journal{}, host.Config{Learner: true})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wait := func(changed <-chan struct{}) {
			t.Helper()
			select {
			case <-changed:
			case <-ctx.Done():
				t.Fatal("no notification")
			}
		}
		g.settle()
		g.network.Heal()
		restored := func() bool { return b.LastRestore() != 0 && b.Applied() != 0 }
		for changed := b.Changed(); !restored(); changed = b.Changed() {
			wait(changed)
		}
		if a.LastRestore() != 0 || b.LastRestore() > b.Applied() {
			t.Errorf("restored at %d and %d", a.LastRestore(), b.LastRestore())
		}

		g.settle()
		changed, idle := b.Changed(), b.Applied()
		g.settle()
		if b.Applied() != idle {
			t.Errorf("an idle group advanced from index %d to %d", idle, b.Applied())
		}
		g.propose("a", "2")
		if wait(changed); b.Applied() == idle {
			t.Error("the notification preceded the change")
		}
	})
}
