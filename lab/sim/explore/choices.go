package explore

import (
	"slices"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// kinds is a set of kinds.
type kinds uint32

const allKinds kinds = 1<<numKinds - 1

func (s kinds) has(k kind) bool { return s&(1<<k) != 0 }

// chooser lists the steps that are possible in a world.
type chooser struct {
	*world
	// allowed limits the events and runs. Pending work is always allowed.
	allowed kinds
	out     []choice
}

// choices appends the possible steps of the processes in actors to out.
func (w *world) choices(out []choice, actors slots, allowed kinds) []choice {
	c := chooser{world: w, allowed: allowed, out: out}
	for at, p := range w.network {
		if actors.has(p.to) && w.states[p.to].accepts(p) {
			c.addDeliveries(at, p)
		}
	}
	for i, s := range w.members() {
		if id := slot(i + 1); actors.has(id) {
			c.addWork(id, s.view)
			c.addEvents(id, s.view)
		}
	}
	if allowed.has(run) {
		for _, set := range w.runSets() {
			c.out = append(c.out, choice{input: input{kind: run}, members: set})
		}
	}
	return c.out
}

func (c *chooser) addDeliveries(at int, p *packet) {
	delivery := choice{slot: p.to, input: input{kind: deliver, packet: p}, at: at}
	c.out = append(c.out, delivery)
	// The driver steps a snapshot and a repair by themselves.
	if p.to != witnessSlot && p.state == nil {
		c.addVariation(delivery, batch)
	}
	if c.allowed.has(duplicate) {
		delivery.kind = duplicate
		c.out = append(c.out, delivery)
	}
}

func (c *chooser) addWork(id slot, v *view) {
	add := func(k kind, lagsAlready bool) {
		work := choice{slot: id, input: input{kind: k}}
		c.out = append(c.out, work)
		c.addVariation(work, batch)
		if !lagsAlready {
			c.addVariation(work, lag)
		}
	}
	if v.writing {
		add(write, v.writeLags)
	}
	if v.applying {
		add(apply, v.applyLags)
	}
	if v.holding {
		c.out = append(c.out, choice{slot: id, input: input{kind: resume}})
	}
}

func (c *chooser) addVariation(of choice, variation kind) {
	if c.allowed.has(variation) {
		of.variation = variation
		c.out = append(c.out, of)
	}
}

func (c *chooser) addEvents(id slot, v *view) {
	if c.allowed>>(run+1) == 0 {
		return
	}
	add := func(in input, possible bool) {
		if possible && c.allowed.has(in.kind) {
			c.out = append(c.out, choice{slot: id, input: in})
		}
	}
	blank := len(v.applied) == 0
	serves := !blank && !v.corrupt && !v.holding
	add(input{kind: propose}, serves && v.canPropose)
	add(input{kind: read}, serves)
	add(input{kind: reconfigure, n: c.changes},
		serves && !v.changing && int(c.changes) < len(c.setup.changes))
	add(input{kind: timer}, true)
	add(input{kind: silence}, true)
	add(input{kind: leaderDown}, v.Leader != 0 && v.Role != core.Leader)
	add(input{kind: crash}, true)
	for n := range v.tears {
		add(input{kind: tear, n: uint8(n)}, true)
	}
	add(input{kind: flush}, v.unflushed && !v.corrupt)
	add(input{kind: compact}, v.floor < v.Applied && serves)
	// The only voter stops if its state fails. A second failure could leave no copy.
	survivable := !v.config.IsQuorum(v.ID) && !c.anyCorrupt() && c.peerHasCompacted(v)
	add(input{kind: corrupt}, serves && survivable)

	for i, other := range c.members() {
		peer := slot(i + 1)
		if peer == id || !v.config.Contains(group.MemberID(peer)) {
			continue
		}
		add(input{kind: transfer, peer: peer}, v.Role == core.Leader && v.config.IsVoter(other.ID))
		add(input{kind: offer, peer: peer}, serves && other.corrupt)
		ahead := v.Committed > other.Committed && len(other.applied) > 0
		add(input{kind: report, peer: peer}, ahead)
		add(input{kind: backfill, peer: peer, n: uint8(other.Committed), term: uint8(other.Term)},
			ahead && other.Leader == 0 && !v.writing && v.floor <= other.Committed)
	}
}

// peerHasCompacted reports whether a peer's disk has the entries that v has only in its state. With
// an engaged witness, a committed entry can be on one disk alone. If that copy is destroyed, the
// group must stay unavailable, because any leader would lack the entry.
func (w *world) peerHasCompacted(v *view) bool {
	floor := pointAt(v.log, v.floor)
	return slices.ContainsFunc(w.members(), func(peer *localState) bool {
		return peer.ID != v.ID && !peer.storedLast.before(floor)
	})
}

func (w *world) anyCorrupt() bool {
	return slices.ContainsFunc(w.members(), func(s *localState) bool { return s.corrupt })
}
