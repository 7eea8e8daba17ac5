package driver

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// TestGroupCommit checks when a batch is sent, and with how many requests, for various arrival
// patterns.
func TestGroupCommit(t *testing.T) {
	const ms = time.Millisecond
	more := func(after time.Duration) int { return 100 + int(50*after/ms) }
	upTo := func(limit int) func(time.Duration) int {
		return func(after time.Duration) int { return min(50+int(50*after/ms), limit) }
	}
	for name, c := range map[string]struct {
		took     time.Duration                 // latency of the previous batch
		there    func(after time.Duration) int // requests queued after waiting this long
		expected int                           // requests expected
		after    time.Duration                 // wanted wait
		with     int                           // wanted batch size
	}{
		"single client": {
			took: 4 * ms, there: func(time.Duration) int { return 1 }, expected: 1, after: 0,
			with: 1,
		},
		"few": {
			took: 4 * ms, there: func(time.Duration) int { return 2 },
			expected: groupMinRequests - 1,
			after:    0, with: 2,
		},
		"the first of many": {
			took: 4 * ms, there: func(after time.Duration) int { return 1 + int(50*after/ms) },
			expected: 101, after: 3 * ms, with: 151,
		},
		"single client after many": {
			took: 4 * ms, there: func(time.Duration) int { return 1 }, expected: 1000, after: ms,
			with: 1,
		},
		"many, and no more arrive": {
			took: 4 * ms, there: func(time.Duration) int { return 100 }, expected: 1000, after: ms,
			with: 100,
		},
		"many, and some more arrive": {
			took: 4 * ms, there: upTo(100), expected: 1000, after: 3 * ms, with: 100,
		},
		"many, and all expected arrive": {
			took: 4 * ms, there: upTo(100), expected: 100, after: ms, with: 100,
		},
		"steady arrivals": {
			took: 4 * ms, there: more, expected: 1000, after: 12 * ms, with: 700,
		},
		"steady arrivals, low latency": {
			took: ms, there: more, expected: 1000, after: 3 * ms, with: 250,
		},
		"steady arrivals, high latency": {
			took: time.Second, there: more, expected: 10_000, after: groupMaxWait, with: 1100,
		},
		"after a very fast batch": {
			took: ms / 5, there: func(time.Duration) int { return 100 }, expected: 1000,
			after: groupMinInterval, with: 100,
		},
		"arrivals taper off": {
			took:     4 * ms,
			there:    func(after time.Duration) int { return 100 + min(int(4*after/ms), 9) },
			expected: 1000, after: 7 * ms, with: 109,
		},
		"all requests withdrawn": {
			took: 4 * ms, there: func(time.Duration) int { return 0 }, expected: 1000, after: 0,
			with: 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var g groupCommit
			began := time.Unix(1, 0)
			for now := began; ; {
				n := c.there(now.Sub(began))
				pause := g.planPause(now, c.took, n, c.expected)
				if pause == 0 {
					if now.Sub(began) != c.after || n != c.with {
						t.Errorf("batch was sent after %v with %d requests, want %v and %d",
							now.Sub(began), n, c.after, c.with)
					}
					if !g.waitingSince.IsZero() {
						t.Errorf("batch is still waiting: %+v", g)
					}
					return
				}
				early := g.planPause(now.Add(pause/2), c.took, n, c.expected)
				if early != pause-pause/2 {
					t.Fatalf("halfway through a pause of %v, %v remains", pause, early)
				}
				now = now.Add(pause)
			}
		})
	}
}

// TestFullBatchDoesNotWait checks that a full batch is sent without waiting for expected requests.
func TestFullBatchDoesNotWait(t *testing.T) {
	p := &proposals{
		limits: Limits{
			CommandBytes: 1, QueuedCommands: 100, QueuedBytes: 100, BatchCommands: 10,
			BatchBytes: 100,
		}, wake: func() {}, expected: 100,
	}
	for n := 1; n <= 11; n++ {
		if _, _, err := p.add([]byte("x")); err != nil {
			t.Fatal(err)
		}
		var g groupCommit
		d := p.demand()
		if goes := g.planPause(time.Unix(1, 0), 0, d.queued, d.expected) == 0; goes != (n == 11) {
			t.Errorf("with %d requests, of which 10 fit: %v", n, goes)
		}
	}
}

// TestForwardedBatchesWait checks that forwarded proposals are withheld while the local batch
// waits.
func TestForwardedBatchesWait(t *testing.T) {
	l := &Loop{batching: window{group: groupCommit{waitingSince: time.Unix(1, 0)}}}
	prop := &raftpb.Message{Type: raftpb.MsgProp.Enum()}
	other := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum()}
	now := l.withhold([]*raftpb.Message{prop, other})
	if len(now) != 1 || now[0] != other || len(l.forwarded) != 1 {
		t.Errorf("%v passed and %v were withheld", now, l.forwarded)
	}
}

func TestForwardedBatchesAreReleased(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1, 2))
	m.forwarded = []*raftpb.Message{{Type: raftpb.MsgProp.Enum()}}
	m.startProposal()
	if len(m.forwarded) != 0 || len(m.events) != 1 {
		t.Errorf("without a waiting batch, %v are withheld; events %v", m.forwarded, m.events)
	}
}
