package driver

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/core"
)

func TestMain(m *testing.M) {
	assert.Enable()
	os.Exit(m.Run())
}

// proposeOne puts a batch of one command in flight.
func proposeOne(m manualMember, seq uint64) {
	if _, err := m.Submit([]byte("x")); err != nil {
		m.t.Fatal(err)
	}
	b, _ := m.proposals.take()
	m.proposals.recordInflight(b, seq)
}

func TestBrokenInvariantsAreReported(t *testing.T) {
	for want, breakIt := range map[string]func(m manualMember) error{
		"appends complete, not 1": func(m manualMember) error {
			return m.accept(Item{event: core.LogWritten{}, appendCount: 1})
		},
		"applies complete, not 1": func(m manualMember) error {
			return m.accept(Item{event: core.Applied{}, applyCount: 1})
		},
		"the repair at index": func(m manualMember) error {
			m.stagedRepair = new(repair)
			return m.accept(Item{staged: new(repair)})
		},
		"the previous snapshot": func(m manualMember) error {
			m.Loop.settle = func() {}
			return m.stepSnapshot(Item{})
		},
		"read 1 is confirmed before read 2": func(m manualMember) error {
			m.queue.request(new(readBatch))
			return m.queue.confirm(2, 1)
		},
		"a flush is requested": func(m manualMember) error {
			_, err := m.FlushState()
			return err
		},
		"Results for at least 1 commands": func(m manualMember) error {
			proposeOne(m, 1)
			return m.proposals.deliverResults(1, nil)
		},
		"batch 1 follows batch 2": func(m manualMember) error {
			proposeOne(m, 2)
			proposeOne(m, 1)
			return nil
		},
		"1 bytes are queued": func(m manualMember) error {
			m.proposals.bytes++
			return m.Tick()
		},
	} {
		t.Run(want, func(t *testing.T) {
			m := newManualMember(t, testConfig(t, 1, 2))
			defer func() {
				err, _ := recover().(error)
				if !errors.Is(err, assert.ErrBroken) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v", err)
				}
			}()
			t.Errorf("returned %v", breakIt(m))
		})
	}
}
