package sim

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/lab/mutants/sourcepatch"
)

// sourceMutant is a deliberate bug that is patched into the source of a production package, where
// there is no boundary at which a mutant could be injected. file is relative to package driver.
// See patch for old and new.
type sourceMutant struct {
	name, rule, bug string
	file, old, new  string
	seeds           int  // number of seeds within which it must be caught
	witness         bool // use only runs with a witness
	mistakes        bool // use runs of mistakes
}

var sourceMutants = []sourceMutant{
	{
		name: "one-history", rule: "R60", seeds: 300, mistakes: true,
		bug:  "histories are never found to conflict, as in release 0.2.0",
		file: "../history/peers.go", old: "if !overwrites && !t.own",
		new: "if BUG || !overwrites && !t.own",
	},
	{
		name: "same-term", rule: "R60", seeds: 1000, mistakes: true,
		bug:  "two leaders of the same term are taken for one",
		file: "../history/history.go", old: "found && e.ID != 0 && o.ID != 0 && e.ID != o.ID {",
		new: "!BUG && found && e.ID != 0 && o.ID != 0 && e.ID != o.ID {",
	},
	{
		name: "handshake-only", rule: "R60", seeds: 6000, mistakes: true,
		bug:  "histories are compared only when a peer connects",
		file: "history.go", old: "return mayDeliver", new: "return BUG || mayDeliver",
	},
	{
		name: "unsaved-commit", rule: "R60", seeds: 1000, mistakes: true,
		bug:  "an idle member does not save its commit index",
		file: "tick.go", old: "if applied == l.idleIndex &&", new: "if !BUG && applied == l.idleIndex &&",
	},
	{
		name: "outdated-election", rule: "R61", seeds: 3000, mistakes: true,
		bug:  "a reverted member helps to elect a member that lacks a peer's committed entries",
		file: "../../../replica/core/knowncommitted.go", old: "if c.missing.index == 0 {",
		new: "if BUG || c.missing.index == 0 {",
	},
	{
		name: "lost-boot", rule: "R62", seeds: 3000, mistakes: true,
		bug:  "a reverted member takes the batches of a lost boot for its own",
		file: "history.go", old: "ok && b.Origin.Boot == l.cfg.Log.Boot() {",
		new: "!BUG && ok && b.Origin.Boot == l.cfg.Log.Boot() {",
	},
	{
		name: "unproven-replacement", rule: "R65", seeds: 300, mistakes: true,
		bug:  "a history counts as contained as soon as it does not conflict",
		file: "../history/history.go", old: "h.committed().Shared(other) >= other.Committed",
		new: "(BUG || h.committed().Shared(other) >= other.Committed)",
	},
	{
		name: "overtaking-progress", rule: "R15", seeds: 300,
		bug:  "an early progress notification is sent before undelivered events",
		file: "../../kv/watch/progress.go", old: "if s.hasUndelivered(h.revision) {",
		new: "if !BUG && s.hasUndelivered(h.revision) {",
	},
	{
		name: "abandoned-lock", rule: "R21", seeds: 300,
		bug:  "a lock request that fails with a write in flight leaves its key",
		file: "../../kv/lockqueue/waiter.go", old: "if w.unknown != nil {",
		new: "if !BUG && w.unknown != nil {",
	},
	{
		name: "unclaimed-lock", rule: "R21", seeds: 300,
		bug:  "a late cleanup releases the lock that a retry has acquired",
		file: "../../kv/lockqueue/waiter.go", old: "case w.existed &&",
		new: "case !BUG && w.existed &&",
	},
	{
		name: "early-cut", rule: "R3", bug: "the log is truncated beyond the state machine's durable index",
		file: "truncate.go", old: "cut = min(cut, durable+1)",
		new: "if !BUG { cut = min(cut, durable+1) }", seeds: 300,
	},
	{
		name: "overtaking-apply", rule: "R10",
		bug:  "the loop applies an entry inline while the applier still has earlier ones",
		file: "dispatch.go", old: "if l.pendingApplies == 0 && isSmall(a) {",
		new: "if (BUG || l.pendingApplies == 0) && isSmall(a) {", seeds: 300,
	},
	{
		name: "stray-notice", rule: "R24", bug: "a commit notification is sent to the wrong member",
		file: "notices.go", old: "l.outgoing.add(h.to, h.message)",
		new:   "if BUG { h.to = l.notices.held[0].to }; l.outgoing.add(h.to, h.message)",
		seeds: 300,
	},
	{
		name: "endless-wait", rule: "R22", bug: "a batch that waits for more requests is never proposed",
		file: "window.go", old: "		return w.due.IsZero()\n",
		new: "		return !BUG && w.due.IsZero()\n", seeds: 300,
	},
	{
		name: "leader-commit-read", rule: "R33", seeds: 300,
		bug:  "the leader's own read index omits entries that a follower committed early",
		file: "../../../replica/core/reads.go",
		old:  "r.attempt, c.readIndex(now.Term, 0)",
		new:  "r.attempt, c.readIndex(now.Term, 0); if BUG { r.inflight[i].index = 0 }",
	},
	{
		name: "changing-report", rule: "R32", seeds: 300,
		bug:  "the leader reports its durable index during a configuration change",
		file: "../../../replica/core/earlycommit.go",
		old:  "c.acceptsChange() && ", new: "(BUG || c.acceptsChange()) && ",
	},
	{
		name: "old-term-report", rule: "R32", seeds: 300,
		bug:  "a follower keeps using the durable index of an earlier leader",
		file: "../../../replica/core/earlycommit.go",
		old:  "\tif index <= now.Committed ||",
		new: "if BUG { index = min(c.early.synced.in(now.Term), c.early.received.index) }\n" +
			"if index <= now.Committed ||",
	},
	{
		name: "late-report", rule: "R32", seeds: 2000,
		bug:  "a follower accepts a durable index that was sent in an earlier term",
		file: "../../../replica/core/core.go",
		old:  "c.early.received.advance(",
		new: "if BUG { m.Term = new(max(m.GetTerm(), uint64(c.known.Term))) }\n" +
			"c.early.received.advance(",
	},
	{
		name: "unseen-grant", rule: "R20", seeds: 300,
		bug:  "the leader reports a lease as not found before it has applied the grant",
		file: "../../member/lessor/tracker.go",
		old:  "return 0, applied >= readIndex", new: "return 0, BUG || applied >= readIndex",
	},
	{
		name: "abandoned-retry", rule: "R31", seeds: 300,
		bug:  "a command is proposed again after its caller has timed out",
		file: "../../../replica/core/batches.go",
		old:  "own.data = batch.Encode()", new: "if !BUG { own.data = batch.Encode() }",
	},
	{
		name: "expired-forward", rule: "R31", seeds: 300,
		bug:  "the leader accepts a forwarded batch of any age",
		file: "../../../replica/core/forwarding.go",
		old:  "if stamp == 0 {", new: "if BUG || stamp == 0 {",
	},
	{
		name: "amplified-retry", rule: "R31", seeds: 300,
		bug:  "a follower sends all its batches again after each election timeout",
		file: "../../../replica/core/batches.go",
		old:  "\t\tb.probe(c)\n",
		new: "if !BUG { b.probe(c) } else if b.sent > 0 && " +
			"c.ticks-b.inflight[0].sentAt > c.electionTicks { b.sent = 0 }\n",
	},
	{
		name: "witness-unsynced", rule: "R46", seeds: 300, witness: true,
		bug:  "the witness is counted for entries that the leader has not synced",
		file: "../../../replica/core/witnesslead.go",
		old:  "if w.counting(c) && recovered {",
		new:  "if BUG { synced = c.log.last }; if w.counting(c) && recovered {",
	},
	{
		name: "witness-unknown", rule: "R47", seeds: 300, witness: true,
		bug:  "a write with an unknown outcome engages the witness",
		file: "../../../replica/core/witness.go",
		old:  "written && w.writing.Engaged {",
		new:  "(BUG || written) && w.writing.Engaged {",
	},
	{
		name: "witness-unengaged-read", rule: "R47", seeds: 3000, witness: true,
		bug:  "the witness confirms reads before it is engaged",
		file: "../../../replica/core/witnesslead.go",
		old:  "if w.counting(c) {\n\t\tw.respond",
		new:  "if w.counting(c) || BUG && engaging {\n\t\tw.respond",
	},
	{
		name: "witness-unfenced", rule: "R47", seeds: 300, witness: true,
		bug:  "a leader engages the witness without a write if the record shows it engaged",
		file: "../../../replica/core/witnesslead.go",
		old:  "\tcase engage:\n",
		new: "\tcase BUG && engage && w.record.Engaged && w.record.Term == term:\n" +
			"w.engagedIn = term\n\tcase engage:\n",
	},
	{
		name: "witness-takeover", rule: "R48", seeds: 300, witness: true,
		bug:  "an engaged witness votes for a member other than the engaged one",
		file: "../../../replica/core/witnessvote.go",
		old:  "case !r.Engaged ||",
		new:  "case BUG || !r.Engaged ||",
	},
	{
		name: "witness-old-disk", rule: "R48", seeds: 300, witness: true,
		bug:  "the engaged member gets the witness's vote with an old copy of its disk",
		file: "../../../replica/core/witnessvote.go",
		old:  "\tcase last.term < r.LogTerm",
		new:  "\tcase BUG && r.Member == c.id: return true\n\tcase last.term < r.LogTerm",
	},
	{
		name: "witness-deadlock", rule: "R48", seeds: 300, witness: true,
		bug:  "an engaged witness ignores that the engaged member has voted for the candidate",
		file: "../../../replica/core/witnessvote.go",
		old:  "return slices.Contains(v.granted, r.Member)",
		new:  "return !BUG && slices.Contains(v.granted, r.Member)",
	},
	{
		name: "witness-low-mark", rule: "R49", seeds: 300, witness: true,
		bug:  "a release omits the entries for which the witness was counted",
		file: "../../../replica/core/witnessrecord.go",
		old:  "\tr.swaps++\n",
		new:  "\tr.swaps++; if BUG && !next.Engaged { next.LogIndex = 0 }\n",
	},
	{
		name: "witness-late-release", rule: "R49", seeds: 300, witness: true,
		bug:  "a leader counts the witness while it writes the release",
		file: "../../../replica/core/witnesslead.go",
		old:  "\tif w.counting(c) {\n\t\t// The witness stores",
		new:  "\tif w.counting(c) || BUG && w.call != 0 && w.counted.term == term {\n//",
	},
	{
		name: "witness-hasty", rule: "R49", seeds: 300, witness: true,
		bug:  "a leader engages the witness as soon as a peer is silent",
		file: "../../../replica/core/witnesslead.go",
		old:  "c.ticks-at > ws.patience)",
		new:  "c.ticks-at > ws.patience || BUG && c.ticks-at > 1)",
	},
	{
		name: "witness-rollback", rule: "R50", seeds: 300, witness: true,
		bug:  "a rollback of the witness record is not detected",
		file: "../../../replica/core/witnessrecord.go",
		old:  "if rolledBack ||",
		new:  "if !BUG && rolledBack ||",
	},
	{
		name: "witness-read-only-check", rule: "R51", seeds: 300, witness: true,
		bug:  "a member never writes the record again after its first check",
		file: "../../../replica/core/witnesscheck.go",
		old:  "if !working ||",
		new:  "if BUG && w.written || !working ||",
	},
	{
		name: "witness-uncompared", rule: "R51", seeds: 300, witness: true,
		bug:  "a member ignores the records that its peers announce",
		file: "../../../replica/core/witnesscheck.go",
		old:  "if len(m.GetContext()) == 0 {",
		new:  "if BUG || len(m.GetContext()) == 0 {",
	},
	{
		name: "witness-check-releases", rule: "R49", seeds: 300, witness: true,
		bug:  "a leader's check replaces its own engagement",
		file: "../../../replica/core/witnesscheck.go",
		old:  "case r.Engaged && r.Term == term ||",
		new:  "case !BUG && r.Engaged && r.Term == term ||",
	},
	{
		name: "witness-stale-mark", rule: "R52", seeds: 300, witness: true,
		bug:  "a leader's check does not advance the mark",
		file: "../../../replica/core/witnesscheck.go",
		old:  "case c.known.Role != Leader ||",
		new:  "case BUG || c.known.Role != Leader ||",
	},
	{
		name: "witness-ignores-peer", rule: "R52", seeds: 300, witness: true,
		bug:  "the witness votes although a reachable member has a longer log",
		file: "../../../replica/core/witnessvote.go",
		old:  "|| ws.peerIsAhead(c)",
		new:  "|| !BUG && ws.peerIsAhead(c)",
	},
	{
		name: "witness-early-start", rule: "R52", seeds: 300, witness: true,
		bug:  "a member that has just started does not wait for its peers",
		file: "../../../replica/core/witnessvote.go",
		old:  "|| ws.awaitsPeers(c, w)",
		new:  "|| !BUG && ws.awaitsPeers(c, w)",
	},
	{
		name: "witness-while-stopping", rule: "R53", seeds: 300, witness: true,
		bug:  "a leader engages the witness while it is shutting down",
		file: "../../../replica/core/witnesslead.go",
		old:  "&& !ws.stopping",
		new:  "&& (BUG || !ws.stopping)",
	},
	{
		name: "taken-back", rule: "R22",
		bug:  "a caller that times out is notified that a proposed request was not proposed",
		file: "proposals.go", old: "		b.taken = true\n",
		new: "		if !BUG { b.taken = true }\n", seeds: 300,
	},
}

// TestSourceMutants builds the test binary with the bugs, and checks that each bug is caught.
func TestSourceMutants(t *testing.T) {
	testrun.RequireFull(t)
	patched := Options{Seed: 1, Count: 4, Worker: []string{buildMutants(t)}, Workers: 2}
	got, want := mustRun(t, patched), mustRun(t, Options{Seed: 1, Count: patched.Count})
	if got.Trace != want.Trace {
		t.Fatal("the patches change the runs although no mutant is selected")
	}
	for _, m := range sourceMutants {
		t.Run(m.name, func(t *testing.T) {
			t.Setenv(sourcepatch.Variable, m.name) // inherited by the workers
			o := patched
			o.Count, o.Witness, o.Mistakes = m.seeds, m.witness, m.mistakes
			wantCleanWithoutPatch(t, o, mustCatch(t, m.name, m.rule+": "+m.bug, o))
		})
	}
	for _, b := range upstreamBugs {
		if b.rare {
			continue // see TestUpstreamBugs
		}
		t.Run(b.name, func(t *testing.T) {
			t.Setenv(sourcepatch.Variable, b.name)
			o := patched
			o.Count = commonBugSeeds
			wantCleanWithoutPatch(t, o, mustCatch(t, b.name, b.name, o))
		})
	}
}

// wantCleanWithoutPatch repeats a failed run on the unchanged source. A seed that fails there too
// has found something other than the mutant.
func wantCleanWithoutPatch(t *testing.T, o Options, failed RunResult) {
	t.Helper()
	control := Options{Seed: failed.Seed, Count: 1, Witness: o.Witness, Mistakes: o.Mistakes}
	wantClean(t, control, mustRun(t, control))
}
