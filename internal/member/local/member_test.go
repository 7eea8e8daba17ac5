package local

import (
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// noState is an application whose commands have no effect.
type noState struct{}

func (noState) Apply([]byte) any         { return nil }
func (noState) Snapshot(io.Writer) error { return nil }
func (noState) Restore(io.Reader) error  { return nil }

// slowState delays each batch of entries that has a command.
type slowState struct {
	group.StateMachine
	delay time.Duration
}

func (s slowState) Apply(entries []group.Entry, pos group.Position) error {
	if len(entries) > 0 && len(entries[0].Commands) > 0 {
		time.Sleep(s.delay)
	}
	return s.StateMachine.Apply(entries, pos)
}

// slowDisk is a Store whose oldest file operation always has the same age.
type slowDisk struct {
	Store
	pending time.Duration
}

func (d slowDisk) PendingIO() time.Duration { return d.pending }

// startSlowMembers returns three members with the given delays, once they have a leader.
func startSlowMembers(t *testing.T, delays [3]time.Duration, store Store) (members []*Member) {
	network, voters := transport.NewNetwork(1), []group.MemberID{1, 2, 3}
	for i, id := range voters {
		disk := vfs.NewMem()
		state, err := replica.InMemory(disk, "state", voters, noState{})
		if err != nil {
			t.Fatal(err)
		}
		r, err := replica.Open(replica.Config{
			ID: id, FS: disk, Dir: "log", Create: true, StateMachine: slowState{state, delays[i]},
			Transport: network.Member(id), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.Close() })
		m := &Member{Engine: engine.Replica{Member: r}, cfg: Config{Store: store}}
		m.SetReplica(r)
		members = append(members, m)
	}
	for _, m := range members {
		<-m.Replica().Ready()
	}
	return members
}

// The serializable check is the one behind /livez.
func TestLivenessFailsOnlyIfOneDiskHangs(t *testing.T) {
	const long = 2 * restartAfterStall
	for name, c := range map[string]struct {
		delays    [3]time.Duration
		pendingIO time.Duration
		fails     bool // for the first member
	}{
		"one database hangs":           {[3]time.Duration{long, 0, 0}, long, true},
		"a long replay on a slow disk": {[3]time.Duration{long, 0, 0}, time.Second, false},
		"all databases hang":           {[3]time.Duration{long, long, long}, long, false},
		"the peers are a little ahead": {[3]time.Duration{long, long / 2, long / 2}, long, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			members := startSlowMembers(t, c.delays, slowDisk{pending: c.pendingIO})
			if _, err := members[1].Replica().Submit([]byte("x")); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			check := func(after time.Duration, firstFails bool) {
				time.Sleep(after - time.Since(began))
				for i, m := range members {
					err := m.Healthy(t.Context(), true)
					if (err != nil) != (i == 0 && firstFails) {
						t.Errorf("%s: member %d after %v: %v", name, i+1, after, err)
					}
				}
			}
			check(restartAfterStall-time.Second, false)
			check(restartAfterStall+time.Second, c.fails)
			check(long-time.Second, c.fails)
			check(long+time.Second, false)
		})
	}
}
