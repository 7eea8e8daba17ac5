package sim

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file holds the drills for mistakes with a witness's store, and with the members' disks and
// shutdown (R51 to R53). Each begins with all members running and the witness released.

const (
	electionTimeout = electionTicks * tickInterval
	// witnessStartTime is how long a member that has started waits for its peers.
	witnessStartTime = core.WitnessStartTimeouts * electionTimeout
	// witnessCheckTime is the time within which every member has rewritten the record, if the
	// store is fast.
	witnessCheckTime = 17 * electionTimeout
)

func (d *witnessDrill) makeMistake() {
	if d.record().Invalid {
		return
	}
	d.profile.witness.latencyMax = 20 * time.Millisecond
	d.runUntil(d.now + slowWitnessLatency)
	pick(d.rng, d.refuseWrites, d.copyRecord, d.revertBesidePeer, d.revertAlone, d.stopTogether,
		d.leaveHalfDown)()
}

// leaveHalfDown checks that an engagement outlasts the leader's health check.
func (d *witnessDrill) leaveHalfDown() {
	d.crashAll(d.lost)
	d.mustServe(d.survivors[0], healTime, "after the loss of half of the voters")
	d.runUntil(d.now + witnessCheckTime)
	d.mustServe(d.survivors[0], healTime, "after a health check of the engaged witness")
}

// mustReport checks that one of the members reports the given health after the next checks.
func (d *witnessDrill) mustReport(want core.WitnessHealth, members []*member, when string) {
	if !d.runWhile(d.now+witnessCheckTime, func() bool {
		return !slices.ContainsFunc(members, func(m *member) bool {
			status, _ := m.driver.Witness()
			return status.Health == want
		})
	}) {
		d.fail("no member reports the witness as %s %s", want, when)
	}
}

// refuseWrites checks that a member notices that it can only read the record.
func (d *witnessDrill) refuseWrites() {
	m := d.survivors[0]
	d.witnesses.readOnly = m.id
	d.mustReport(core.WitnessUnwritable, d.survivors[:1], "although the store refuses its writes")
	d.witnesses.readOnly = 0
	d.mustReport(core.WitnessHealthy, d.survivors[:1], "after the store accepts writes again")
}

// copyRecord checks that the members notice that one of them uses an exact copy of the record.
func (d *witnessDrill) copyRecord() {
	s, copied := &d.witnesses, *d.record()
	s.copied, s.copyUser, s.rolledBack = &copied, d.survivors[0].id, true
	d.mustReport(core.WitnessInvalid, d.current(), "although they use different copies")
	d.runUntil(d.now + electionTimeout)
	if d.err == nil && !copied.Invalid && !d.record().Invalid {
		d.fail("both copies of the witness record can still vote")
	}
	s.copied, s.copyUser = nil, 0
}

// revertBesidePeer checks that a member that was reverted a moment ago does not lead while its
// intact peer responds, even if that peer starts later and is slow to campaign.
func (d *witnessDrill) revertBesidePeer() {
	d.withRevertedDisk(0, func(reverted, intact *member) {
		reverted.start()
		d.runUntil(d.now + pick(d.rng, 0, witnessStartTime-electionTimeout))
		intact.clockPercent = 10
		d.mustNotLead([]*member{reverted, intact})
		intact.clockPercent = 100
	})
}

// revertAlone checks that a member that was reverted to before the leader's last check does not
// lead, although its peer is down.
func (d *witnessDrill) revertAlone() {
	d.withRevertedDisk(witnessCheckTime, func(reverted, _ *member) {
		d.mustNotLead([]*member{reverted})
	})
}

// withRevertedDisk stops a pair of members at the given time after a write, and calls f while the
// disk of one is a copy from before that write.
func (d *witnessDrill) withRevertedDisk(after time.Duration, f func(reverted, intact *member)) {
	if len(d.survivors) > 1 {
		return // a reverted member can form a quorum with other members, as in any Raft group
	}
	m := d.survivors[0]
	oldDisk, oldRecord := m.disk.Crash(d.rng, simdisk.KeepAll), m.witnessRecord
	d.mustServe(m, healTime, "before its disk is reverted")
	d.runUntil(d.now + after)
	d.crashAll(d.current())
	undo := m.revert(oldDisk, oldRecord)
	f(m, d.lost[0])
	undo()
}

// revert gives a stopped member an old copy of its disk, which does take it back in time.
func (m *member) revert(old *simdisk.FS, record group.WitnessRecord) (undo func()) {
	current, currentRecord, currentServed := m.disk, m.witnessRecord, m.served
	m.disk, m.witnessRecord, m.served = old, record, served{}
	return func() { m.disk, m.witnessRecord, m.served = current, currentRecord, currentServed }
}

// stopTogether shuts all members down, the leader last and with a write in flight. The half that
// stopped first must be able to start alone, as after a power failure.
func (d *witnessDrill) stopTogether() {
	leader, first := d.leaderNow(), d.lost
	if slices.Contains(first, leader) {
		first = d.survivors
	}
	for _, m := range d.current() {
		m.driver.BeginShutdown()
	}
	d.crashAll(first)
	(&client{w: d.world, seen: map[string]history.KV{}, only: leader}).call(opPut,
		func(history.Operation) {})
	d.runUntil(d.now + 2*electionTimeout)
	d.crashAll(d.current())
	startAll(first)
	d.mustServe(first[0], healTime, "after all members were shut down together")
}
