package sim

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// witnessDrill tests the availability of a group with a witness, and the faults that would be
// unsafe in combination with others. It runs after the checks, on a healthy network.
type witnessDrill struct {
	*world
	// lost is the half of the voters that fails first, and survivors is the other half.
	lost, survivors []*member
	// limit is how long a failover may take.
	limit time.Duration
	// oldRecord and oldDisk are copies of the record and of the first survivor's disk from before
	// the failure.
	oldRecord group.WitnessRecord
	oldDisk   *simdisk.FS
}

const (
	// witnessFailoverMax limits the time without writes after half of the voters are lost.
	witnessFailoverMax = 3 * time.Second
	// slowWitnessLatency is the latency of the store in some drills, which then have healTime.
	slowWitnessLatency = 1300 * time.Millisecond
	// deniedTime is how long members that must not lead get to try, after the wait for their peers.
	deniedTime = core.WitnessStartTimeouts*electionTimeout + 2*time.Second
)

func (w *world) drillWitness() {
	config := w.invariants.configs.now()
	if w.err != nil || config.Witness == 0 || len(config.Voters)%2 != 0 {
		return
	}
	w.counts[WitnessDrills]++
	d := &witnessDrill{world: w, limit: witnessFailoverMax}
	p := &w.profile
	p.delayMin, p.delayMax, p.syncMin, p.syncMax = 0, time.Millisecond, 0, time.Millisecond
	p.witness.latencyMax = 20 * time.Millisecond
	if w.rng.IntN(4) == 0 {
		p.witness.latencyMax, d.limit = slowWitnessLatency, healTime
	}
	w.detector.missPercent = pick(w.rng, 0, 100)
	for _, id := range config.Voters {
		w.members[id-1].clockPercent = 100
		d.lost = append(d.lost, w.members[id-1])
	}
	w.rng.Shuffle(len(d.lost), func(i, j int) { d.lost[i], d.lost[j] = d.lost[j], d.lost[i] })
	d.lost, d.survivors = slices.Clip(d.lost[:len(d.lost)/2]), d.lost[len(d.lost)/2:]
	for _, step := range []func(){
		d.recoverAll, d.checkUnused, d.loseHalf,
		pick(w.rng, d.swapHalves, d.restoreOldDisk, d.rollBack, d.delayRelease), d.recoverAll,
	} {
		if w.err == nil {
			step()
		}
	}
}

func (d *witnessDrill) record() *storedRecord {
	return d.witnesses.records[d.invariants.configs.now().Witness]
}

// recoverAll starts all members, and waits until the witness is released.
func (d *witnessDrill) recoverAll() {
	startAll(d.current())
	d.runUntil(d.now + (core.WitnessCallTimeouts+1)*electionTicks*tickInterval)
	if !d.runWhile(d.now+healTime, func() bool {
		leader := d.commonLeader(d.current())
		if leader == nil || !leader.driver.Leadership().CommittedInTerm {
			return true
		}
		status, _ := leader.driver.Witness()
		return status.Engaged || status.Record != d.record().WitnessRecord && !status.Record.Invalid
	}) {
		d.fail("no progress: the witness was not released within %v: %+v", healTime, *d.record())
	}
}

// checkUnused checks that ordinary requests neither engage the witness nor depend on it.
func (d *witnessDrill) checkUnused() {
	d.runUntil(d.now + electionTicks*tickInterval + 2*d.profile.witness.latencyMax)
	swaps, term := d.witnesses.swaps, d.leaderNow().driver.Leadership().Term
	d.oldRecord = d.record().WitnessRecord
	d.oldDisk = d.survivors[0].disk.Crash(d.rng, simdisk.KeepAll)
	d.witnesses.missing = d.rng.IntN(2)
	for _, m := range d.current() {
		d.mustServe(m, time.Second, "with all members up")
	}
	d.witnesses.missing = 0
	if d.witnesses.swaps != swaps || d.leaderNow().driver.Leadership().Term != term {
		d.fail("ordinary requests caused an election or a write to the witness: %+v", *d.record())
	}
}

// loseHalf checks that the survivors continue. The other half may lose its network shortly before
// its power, which is no reason for a leader among them to engage the witness.
func (d *witnessDrill) loseHalf() {
	deadline := d.now + d.limit
	for _, a := range d.lost {
		for _, b := range d.survivors {
			d.net.cuts[link{a.id, b.id}], d.net.cuts[link{b.id, a.id}] = 1, 1
		}
	}
	d.runUntil(d.now + pick(d.rng, 0, 3*tickInterval))
	clear(d.net.cuts)
	d.net.lose()
	d.crashAll(d.lost)
	d.mustServe(d.survivors[0], deadline-d.now, "after the loss of half of the voters")
	if leader := d.leaderNow(); d.err == nil {
		status, _ := leader.driver.Witness()
		if !status.Engaged || status.SingleCopy != (len(d.survivors) == 1) {
			d.fail("leader %s depends on the witness, but reports %+v", leader.id, status)
		}
	}
}

// swapHalves checks that the half that has missed writes cannot lead, even if the record is
// deleted, and that the other half can resume alone. Its leader loses an entry that it has sent.
func (d *witnessDrill) swapHalves() {
	leader := d.leaderNow()
	leader.writerDue = true // its disk stalls
	(&client{w: d.world, seen: map[string]history.KV{}, only: leader}).call(opPut,
		func(history.Operation) {})
	d.runUntil(d.now + tickInterval)
	d.crashAll(d.survivors)
	d.witnesses.missing = d.rng.IntN(2)
	d.mustNotLead(d.lost)
	d.witnesses.missing = 0
	startAll(d.survivors)
	d.mustServe(d.survivors[0], healTime, "after the engaged half restarted alone")
}

// restoreOldDisk checks that the engaged member cannot lead with an old copy of its disk.
func (d *witnessDrill) restoreOldDisk() {
	if len(d.survivors) > 1 {
		return // the other survivor has every write
	}
	m := d.survivors[0]
	d.crashAll(d.survivors)
	undo := m.revert(d.oldDisk, d.oldRecord)
	d.mustNotLead(d.survivors)
	undo()
}

// rollBack checks that the leader notices a rollback of the record, and invalidates the record
// before the other half can use it (R50).
func (d *witnessDrill) rollBack() {
	r := d.record()
	r.WitnessRecord, d.witnesses.rolledBack = d.oldRecord, true
	r.relied = entryID{} // a write in transit can now succeed, and protects no more than the copy
	if !d.runWhile(d.now+healTime, func() bool { return !r.Invalid }) {
		d.fail("a rollback of the witness record was not detected within %v", healTime)
		return
	}
	d.crashAll(d.survivors)
	d.mustNotLead(d.lost)
}

// delayRelease makes a release arrive after the leader has engaged the witness again (R47).
func (d *witnessDrill) delayRelease() {
	s := &d.witnesses
	s.held = []core.WitnessCall{}
	startAll(d.lost)
	d.runWhile(d.now+deniedTime, func() bool { return len(s.held) == 0 })
	d.crashAll(d.lost)
	d.mustServe(d.survivors[0], healTime, "after a second loss during the release")
	for _, call := range s.held {
		s.execute(call)
	}
	s.held = nil
}

// mustServe checks that a write and a read on m succeed within limit.
func (d *witnessDrill) mustServe(m *member, limit time.Duration, when string) {
	end := d.now + limit
	probe := &client{w: d.world, seen: map[string]history.KV{}, only: m, retry: true}
	for _, what := range []opKind{opPut, opRange} {
		done := false
		probe.call(what, func(history.Operation) { done = true })
		if !d.runWhile(end, func() bool { return !done }) {
			d.fail("no progress: member %s did not serve within %v %s: %+v", m.id, limit, when,
				*d.record())
			return
		}
	}
}

// mustNotLead runs the members for a while, during which checkLeader rejects their election.
func (d *witnessDrill) mustNotLead(members []*member) {
	startAll(members)
	d.runUntil(d.now + deniedTime + 2*d.profile.witness.latencyMax)
	if leader := d.leaderNow(); leader != nil {
		d.fail("member %s leads although it has missed writes", leader.id)
	}
	d.crashAll(members)
}

func (d *witnessDrill) crashAll(members []*member) {
	for _, m := range members {
		if m.up {
			m.crash(simdisk.DrawLoss(d.rng))
		}
	}
}

func startAll(members []*member) {
	for _, m := range members {
		if !m.up {
			m.start()
		}
	}
}

// revert gives a stopped member an old copy of its disk, which does take it back in time.
func (m *member) revert(old *simdisk.FS, record group.WitnessRecord) (undo func()) {
	current, currentRecord, currentServed := m.disk, m.witnessRecord, m.served
	m.disk, m.witnessRecord, m.served = old, record, served{}
	return func() { m.disk, m.witnessRecord, m.served = current, currentRecord, currentServed }
}
