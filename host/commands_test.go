package host

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/replica"
)

// TestNoStampAtLevelZero checks that a group proposes only what release 8451e20 can apply.
func TestNoStampAtLevelZero(t *testing.T) {
	o := offlineOptions(vfs.NewMem(), "state")
	o.First.Peers = []hoststate.Peer{{Name: "a", ID: 1, Address: "a:1"}}
	state, err := InMemory(echo{}).open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	m := &Member{state: state, started: make(chan struct{})}
	m.replica = new(replica.Member) // not called
	close(m.started)
	if b, err := m.stamp(t.Context(), nil); err != nil || len(b) > 0 {
		t.Errorf("a command at level 0 has the prefix %x: %v", b, err)
	}
	if _, err := m.stamp(m.withTerm(t.Context(), 2), nil); !errors.Is(err, ErrUpgradePending) {
		t.Errorf("a term-fenced command at level 0: %v", err)
	}
}
