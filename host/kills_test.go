package host_test

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var (
	onceCommands = flag.Int("once-commands", 4000, "number of commands in TestKilledLeadersCountOnce")
	onceKills    = flag.Int("once-kills", 3, "number of leader crashes in TestKilledLeadersCountOnce")
)

// tally counts how often each command was applied. Its snapshot has one byte per command.
type tally struct {
	applied []byte
	twice   atomic.Int64
}

func (s *tally) Apply(command []byte) ([]byte, error) {
	n := binary.BigEndian.Uint32(command)
	if int(n) >= len(s.applied) {
		return nil, fmt.Errorf("command %d is out of range", n)
	}
	if s.applied[n]++; s.applied[n] > 1 {
		s.twice.Add(1)
	}
	return command, nil
}

func (s *tally) Snapshot(w io.Writer) error { _, err := w.Write(s.applied); return err }
func (s *tally) Restore(r io.Reader) error  { _, err := io.ReadFull(r, s.applied); return err }

// TestKilledLeadersCountOnce checks exactly-once application while clients retry and one leader
// after another crashes and restarts. "make suite NAME=fault-exactly-once" runs it at full size.
func TestKilledLeadersCountOnce(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	const clients = 16
	commands, kills := *onceCommands, *onceKills
	g := newGroup(t)
	states := make(map[string]*tally)
	g.state = func(name string) host.State {
		states[name] = &tally{applied: make([]byte, commands)}
		return host.InMemory(states[name])
	}
	g.three()

	var next, answered atomic.Int64
	var running sync.WaitGroup
	due := make(chan struct{}) // signaled when the next kill is due
	for range clients {
		c := g.dial("a", "b", "c")
		running.Go(func() {
			for n := next.Add(1) - 1; int(n) < commands; n = next.Add(1) - 1 {
				command := binary.BigEndian.AppendUint32(nil, uint32(n))
				got, err := c.Propose(within(t), command)
				if err != nil || string(got) != string(command) {
					t.Errorf("command %d: %x, %v", n, got, err)
				}
				if int(answered.Add(1))%(commands/(kills+1)) == 0 {
					select {
					case due <- struct{}{}:
					case <-t.Context().Done():
					}
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { running.Wait(); close(done) }()
	killed := 0
	for isOver := false; !isOver; {
		select {
		case <-due:
			if killed < kills {
				g.killLeader()
				killed++
			}
		case <-done:
			isOver = true
		}
	}
	if killed != kills {
		t.Errorf("%d leaders were killed, want %d", killed, kills)
	}
	for name, m := range g.members {
		if err := m.Read(within(t), func() {
			for n, times := range states[name].applied {
				if times != 1 {
					t.Errorf("%s has applied command %d %d times", name, n, times)
				}
			}
		}); err != nil {
			t.Errorf("read at %s: %v", name, err)
		}
	}
}

// killLeader crashes the leader and restarts it.
func (g *group) killLeader() {
	g.t.Helper()
	for {
		for name, m := range g.members {
			if !m.IsLeader() {
				continue
			}
			g.network.Crash(name)
			if err := m.Close(); err != nil && !errors.Is(err, host.ErrNoLeader) {
				g.t.Logf("%s stopped with %v", name, err)
			}
			if err := g.start(name, host.Config{}).WaitReady(within(g.t)); err != nil {
				g.t.Fatalf("%s after its crash: %v", name, err)
			}
			return
		}
		for _, m := range g.members { // wait for an election
			if err := m.Read(within(g.t), func() {}); err != nil {
				g.t.Fatal(err)
			}
			break
		}
	}
}
