package host_test

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host"
)

func TestCopyOfARunningMemberDoesNotStart(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.startExpecting("a", "b", "c")
		g.wantVoters("a=a b=b c=c")
		g.closeMembers("b")
		disk := g.network.Config("b", host.Config{}).FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
		g.startExpecting("b")
		g.wantVoters("a=a b=b c=c")
		for _, when := range []string{"runs", "is restarting"} {
			cfg := g.network.ConfigAt("b", "staging", host.Config{State: host.InMemory(&seeded{})})
			cfg.FS = disk
			m, err := host.Open(cfg)
			if err == nil {
				_ = m.Close()
			}
			if !errors.Is(err, host.ErrCopy) {
				t.Fatalf("while the original %s, opening the copy returned %v", when, err)
			}
			if when == "runs" {
				g.closeMembers("b")
			}
		}
	})
}

// seeded is a state machine with initial data, whose snapshots list it in random order.
type seeded struct{ data map[string]int }

func (*seeded) Apply([]byte) ([]byte, error) { return nil, nil }
func (s *seeded) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(s.data) }
func (*seeded) Restore(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func TestFoundersCompareTheirData(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		start := func(name string, last int) {
			cfg := expectThree
			cfg.State = host.InMemory(&seeded{map[string]int{"w": 1, "x": 2, "y": 3, "z": last}})
			m, err := host.Open(g.network.Config(name, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			g.members[name] = m
		}
		start("a", 4)
		start("b", 4)
		start("c", 5)
		g.wantNoGroup("a", "b", "c")
		g.closeMembers("c")
		start("c", 4)
		g.wantVoters("a=a b=b c=c")
	})
}

// dated is a state machine whose snapshots hold the time at which they were taken.
type dated struct{ seeded }

func (*dated) Snapshot(w io.Writer) error {
	_, err := fmt.Fprint(w, time.Now().Unix())
	return err
}

func TestFoundersWithTimestampsInTheirSnapshots(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		for _, name := range []string{"a", "b", "c"} {
			cfg := expectThree
			cfg.State = host.InMemory(&dated{})
			m, err := host.Open(g.network.Config(name, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			g.members[name] = m
			advanceClock(time.Second)
		}
		g.wantVoters("a=a b=b c=c")
	})
}
