package explore

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var budget = flag.Int("explore.steps", 0,
	"deepen each search while it checks at most this many steps (default: one step deep)")

var depth = flag.Uint("explore.depth", 0, "deepen each search to at least this depth")

// publishedBudget is the -explore.steps of "make suite NAME=explore".
const publishedBudget = 1_500_000

// publishedDepths raises the searches whose mutants lie beyond publishedBudget.
var publishedDepths = map[string]uint8{
	"overwrite/pair": 3, "minority/pair": 3, "figure-8-e/deep": 3, "grow/wide": 2,
	"witness/wide": 3,
}

// zeros makes Raft draw the shortest election timeout. The search decides who times out first.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

func TestMain(m *testing.M) {
	rand.Reader = zeros{}
	testrun.CollectLess()
	os.Exit(m.Run())
}

// anyEvents returns bounds that allow this many events and runs.
func anyEvents(events, runs, actors uint8) bounds {
	b := bounds{events: events, actors: actors}
	for k := range b.each {
		b.each[k] = unlimited
	}
	b.each[run] = runs
	return b
}

// shapes are the searches around each history. They trade breadth for depth in different ways.
var shapes = []struct {
	name   string
	bounds bounds
}{
	{"heal", func() bounds {
		b := anyEvents(unlimited, 0, unlimited)
		b.heals = true
		return b
	}()},
	{"wide", anyEvents(unlimited, unlimited, unlimited)},
	{"pair", anyEvents(2, 0, 2)},
	{"deep", anyEvents(1, 0, 2)},
}

func TestHistories(t *testing.T) {
	for _, h := range histories {
		t.Run(h.name, func(t *testing.T) {
			starts, err := play(h.setup, h.script)
			if err != nil {
				t.Fatal(err)
			}
			for _, shape := range shapes {
				t.Run(shape.name, func(t *testing.T) {
					minDepth := uint8(*depth)
					if *budget >= publishedBudget {
						minDepth = max(minDepth, publishedDepths[h.name+"/"+shape.name])
					}
					r, err := deepen(starts, shape.bounds, *budget, minDepth)
					if err != nil {
						t.Fatal(err)
					}
					t.Logf("%d start states, depth %d, %d steps, %d recoveries", len(starts),
						r.depth, r.steps, r.healed)
				})
			}
		})
	}
}

// TestEveryOrder explores the first state of a history with a few events, but without a limit on
// the steps: every order of the events, writes, applies and deliveries, with any loss of packets.
func TestEveryOrder(t *testing.T) {
	for _, c := range []struct {
		history string
		events  []kind
		budget  int // the lowest -explore.steps that includes the search
	}{
		{"forwarding", []kind{read, read}, 0},
		{"forwarding", []kind{propose, crash}, 0},
		{"forwarding", []kind{leaderDown, leaderDown}, 0},
		{"forwarding", []kind{propose, duplicate}, 40_000},
		{"forwarding", []kind{propose, read}, 500_000},
		{"forwarding", []kind{read, propose, read}, 1_000_000},
		{"forwarding", []kind{propose, corrupt, offer}, 100_000},
		{"forwarding", []kind{leaderDown, leaderDown, crash}, 1_000_000},
		{"forwarding", []kind{leaderDown, leaderDown, read}, 1_000_000},
		{"replace-only-voter", []kind{reconfigure, crash}, 100_000},
		{"replace-only-voter", []kind{reconfigure, read}, 40_000},
		{"witness", []kind{propose, read, crash}, 300_000},
		{"witness", []kind{propose, propose}, 40_000},
	} {
		t.Run(fmt.Sprint(c.history, c.events), func(t *testing.T) {
			if c.budget > *budget {
				t.Skip("only with a higher -explore.steps; see make suite NAME=explore")
			}
			h := histories[slices.IndexFunc(histories, func(h history) bool {
				return h.name == c.history
			})]
			starts, err := play(h.setup, h.script)
			if err != nil {
				t.Fatal(err)
			}
			b := bounds{steps: unlimited, events: unlimited, actors: unlimited}
			for _, k := range c.events {
				b.each[k]++
			}
			r, err := explore(starts[:1], b)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d steps", r.steps)
		})
	}
}
