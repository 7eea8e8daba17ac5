package sim

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
)

const (
	// burstSize is the number of concurrent writers, enough for their batches to queue behind each
	// other.
	burstSize = 24
	// burstKey is the key prefix of the burst writers. Their keys are not part of the history.
	burstKey = "c"
	// kindBurst marks the writes of the burst writers.
	kindBurst history.Kind = "crowd"
)

// burstClients is a set of clients that periodically write to one member in a short burst. Each
// writes an increasing counter to its own key, so that a final read detects lost writes.
type burstClients struct {
	w     *world
	until time.Duration // end of the current burst
	// sent is the last value that each client wrote, and acknowledged the last one that must not be
	// lost.
	sent, acknowledged [burstSize]int
	// busy marks the clients with a write in flight. Each has at most one.
	busy [burstSize]bool
	// unknown holds the writes with an unknown outcome, which may be applied at any time.
	unknown [burstSize]map[int]bool
}

// drawQuiet makes one run in six nearly idle, with a log that is truncated at once. Its bursts come
// with the faults. A steady load hides every state that the next write ends, and keeps the log of a
// new leader ahead of the uncommitted entries of the old one.
func drawQuiet(rng *rand.Rand, p *profile) {
	if rng.IntN(6) != 0 || p.congestion.member != 0 {
		return
	}
	p.quiet, p.crowded = true, false
	p.thinkMean = drawTime(rng, 500*time.Millisecond, 3*time.Second)
	p.keepBytes, p.segmentBytes, p.flushEvery = 0, 512, 300*time.Millisecond
	p.faults = append(p.faults, faultIsolateLeader, faultIsolateLeader, faultIsolateLeader)
}

// schedule starts a burst at a random member after a random delay, and repeats.
func (c *burstClients) schedule() {
	w := c.w
	w.after(drawMean(w.rng, 3*time.Second), func() {
		if w.healing {
			return
		}
		c.begin(pick(w.rng, w.active...))
		c.schedule()
	})
}

// begin starts a burst at m.
func (c *burstClients) begin(m *member) {
	w := c.w
	c.until = w.now + drawTime(w.rng, 0, 300*time.Millisecond)
	for i := range burstSize {
		w.after(drawTime(w.rng, 0, 3*time.Millisecond), func() { c.write(m, i) })
	}
}

// write makes client i write increasing values until the burst ends.
func (c *burstClients) write(m *member, i int) {
	w := c.w
	if w.now >= c.until || !m.serves() || c.busy[i] {
		return
	}
	c.busy[i] = true
	c.sent[i]++
	n := c.sent[i]
	o := history.Operation{Kind: history.Put, Key: burstKeyName(i), Value: strconv.Itoa(n)}
	r := &request{op: history.Operation{Kind: kindBurst, Node: m.id.String()}}
	r.command = statemachine.Signed(w.driver.Encode(&o), w.asRoot(m))
	r.done = func(o history.Operation) {
		c.busy[i] = false
		switch o.Outcome {
		case history.Done:
			c.acknowledged[i] = n
		case history.Unknown:
			if c.unknown[i] == nil {
				c.unknown[i] = map[int]bool{}
			}
			c.unknown[i][n] = true
		}
		w.after(drawTime(w.rng, 0, time.Millisecond), func() { c.write(m, i) })
	}
	m.requests.add(m, r, writeTimeout)
}

func burstKeyName(i int) string { return fmt.Sprintf("%s%02d", burstKey, i) }

// check verifies that each key holds its last acknowledged value, or a value whose write had an
// unknown outcome.
func (c *burstClients) check(m *member) {
	kvs, err := m.state.Read(burstKey, burstKey+"\xff")
	if err != nil {
		c.w.fail("failed to read the final state of member %s: %w", m.id, err)
		return
	}
	have := map[string]int{}
	for _, kv := range kvs {
		have[kv.Key], _ = strconv.Atoi(kv.Value)
	}
	for i, least := range c.acknowledged {
		n := have[burstKeyName(i)]
		if n != least && !c.unknown[i][n] {
			c.w.fail("member %s has value %d for burst client %d, whose last acknowledged write "+
				"is %d",
				m.id, n, i, least)
			return
		}
	}
}
