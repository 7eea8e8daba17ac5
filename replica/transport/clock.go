package transport

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// Ticks returns the clock of the member that uses this transport, and a function that stops it.
// The members of a SharedPort tick together.
func (t *GRPC) Ticks(interval time.Duration) (ticks <-chan time.Time, stop func()) {
	if t.cfg.Port == nil {
		own := time.NewTicker(interval)
		return own.C, own.Stop
	}
	return t.cfg.Port.clocks.subscribe(interval, t.pace)
}

// clocks has one goroutine for each tick interval that the members of a port use. It is safe for
// concurrent use.
type clocks struct {
	mu         sync.Mutex
	byInterval map[time.Duration]*clock
}

type clock struct {
	members map[chan time.Time]*pace // guarded by clocks.mu
	stop    chan struct{}            // closed when the last member has left
}

func (all *clocks) subscribe(interval time.Duration, p *pace) (<-chan time.Time, func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	c := all.byInterval[interval]
	if c == nil {
		c = &clock{make(map[chan time.Time]*pace), make(chan struct{})}
		all.byInterval[interval] = c
		go all.run(c, interval)
	}
	ticks := make(chan time.Time, 1)
	c.members[ticks] = p
	return ticks, sync.OnceFunc(func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if delete(c.members, ticks); len(c.members) == 0 {
			delete(all.byInterval, interval)
			close(c.stop)
		}
	})
}

func (all *clocks) run(c *clock, interval time.Duration) {
	source := wait.Since(time.Now(), interval)
	defer source.Stop()
	for round := 0; ; round++ {
		select {
		case now := <-source.C:
			all.mu.Lock()
			for ticks, p := range c.members {
				if p.due(round) && len(ticks) == 0 {
					ticks <- now
				}
			}
			all.mu.Unlock()
		case <-c.stop:
			return
		}
	}
}

// quietFactor times Config.IdleTicks is the number of rounds after which a group counts as idle. It
// outlasts the timeouts of the last write, which are counted in ticks.
const quietFactor = 15

// passiveFactor further slows the clock of a follower that only responds to heartbeats. It has
// nothing to time out but its leader, whose silence the pace detects.
const passiveFactor = 8

// pace decides in which rounds of the clock a member ticks. It is safe for concurrent use. A nil
// pace ticks in every round.
//
// Heartbeats are nearly all that an idle group costs. Its leader therefore ticks once in factor
// rounds, which is still often enough for a follower at the normal pace. Members need not agree on
// the pace, and Raft is safe at any. A member ticks in every round again as soon as a heartbeat or
// its response is overdue, so it detects a failure at most factor rounds later.
type pace struct {
	factor int

	mu sync.Mutex
	// quiet counts the rounds since the last message that an idle group would not send, and silent
	// those since the last message was received. passive counts those since the member sent
	// anything but the response to a heartbeat.
	quiet, silent, passive int
	// awaited lists the peers that have not responded to the last heartbeat.
	awaited []group.MemberID
}

// observe records messages that are sent to a peer, or received from it.
func (p *pace) observe(peer group.MemberID, msgs []*raftpb.Message, sent bool) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !sent {
		p.silent = 0
		p.awaited = slices.DeleteFunc(p.awaited, func(id group.MemberID) bool { return id == peer })
	}
	for _, m := range msgs {
		if sent && m.GetType() != raftpb.MsgHeartbeatResp {
			p.passive = 0
		}
		switch m.GetType() {
		case raftpb.MsgHeartbeat:
			if sent && !slices.Contains(p.awaited, peer) {
				p.awaited = append(p.awaited, peer)
			}
		case raftpb.MsgHeartbeatResp, raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
			// Health checks read all the time, and a read does not wait for a tick.
		default:
			p.quiet = 0
		}
	}
}

// due must be called once in each round.
func (p *pace) due(round int) bool {
	if p == nil {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.quiet, p.silent, p.passive = p.quiet+1, p.silent+1, p.passive+1
	period := p.factor
	if p.passive > quietFactor*p.factor {
		period *= passiveFactor
	}
	overdue := len(p.awaited) > 0 || p.silent > p.factor+1
	p.awaited = p.awaited[:0] // the tick repeats the heartbeat, unless the peer has been removed
	return overdue || p.quiet <= quietFactor*p.factor || round%period == 0
}
