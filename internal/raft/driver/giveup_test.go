package driver

import (
	"errors"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/kvorum/kvorum/replica/core"
)

// A caller may reuse its command once it has a result, so neither GiveUp nor Stop may deliver one
// while the loop is copying the batch.
func TestResultWaitsUntilTheCommandIsCopied(t *testing.T) {
	for name, end := range map[string]func(*Member, Proposal) error{
		"GiveUp": func(_ *Member, p Proposal) error { _, err := p.GiveUp(errTest); return err },
		"Stop":   func(m *Member, p Proposal) error { m.Stop(errTest); _, err := p.Result(); return err },
	} {
		t.Run(name, func(t *testing.T) {
			m := &Member{proposals: proposals{limits: testLimits, wake: func() {}}}
			m.applier = new(core.Applier)
			p, err := m.Submit([]byte("x"))
			if err != nil {
				t.Fatal(err)
			}
			m.proposals.copying.Lock()
			b, _ := m.proposals.take()
			m.proposals.recordInflight(b, 1)
			var copied atomic.Bool
			go func() {
				runtime.Gosched()
				copied.Store(true)
				m.proposals.copying.Unlock()
			}()
			if err := end(m, p); !errors.Is(err, ErrUnknown) || !copied.Load() {
				t.Errorf("returned %v; the command had been copied: %v", err, copied.Load())
			}
		})
	}
}

// Without WaitTicks, reads that wait for a stalled state machine must not accumulate.
func TestAbandonedReadsAreDiscarded(t *testing.T) {
	m := &Member{reads: reads{limit: 10, wake: func() {}}, applier: new(core.Applier)}
	var q readQueue
	var all [2]Reading
	for i := range all {
		if err := m.BeginRead(&all[i]); err != nil {
			t.Fatal(err)
		}
	}
	q.confirm(q.request(m.reads.take()), 7)
	for i, want := range []int{1, 0} {
		all[i].leave()
		m.reads.tick(&q, 0, false)
		if len(q.waiting) != want {
			t.Errorf("%d batches wait after %d of 2 reads gave up", len(q.waiting), i+1)
		}
	}
}

// A caller that still waits gets its own result, whichever version of its batch is applied.
func TestResultsAfterWithdrawals(t *testing.T) {
	for _, applied := range [][]any{{"b", "c", "d", "e"}, {"b", "d", "e"}, {"d"}} {
		p := &proposals{limits: testLimits, wake: func() {}}
		var b *batch
		for _, command := range []string{"a", "b", "c", "d", "e"} {
			b, _, _ = p.add([]byte(command))
		}
		giveUp := func(indexes ...int) []core.Event {
			for _, i := range indexes {
				_, _ = p.giveUp(b, i, func() bool { return false }, errTest)
			}
			return p.appendWithdrawals(nil)
		}
		giveUp(0)
		p.take()
		p.recordInflight(b, 1)
		got := slices.Concat(giveUp(2), giveUp(4, 1, 4))
		want := []core.Event{
			core.Withdraw{Seq: 1, Positions: []int{1}},
			core.Withdraw{Seq: 1, Positions: []int{0, 2}},
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		p.deliverResults(1, applied)
		if result, err := b.result(3); result != "d" || err != nil {
			t.Errorf("after %v was applied: got %v, %v", applied, result, err)
		}
	}
}
