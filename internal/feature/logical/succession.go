package logical

import (
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides whether a machine's member has to make way for a new one. It does no I/O. The
// results stop the member, and become the facts from which lifecycle.Decide plans what happens to
// its files.

// supersedes reports whether a recovery has replaced the history of a running member, which has
// that member table and revision.
func (e *Entry) supersedes(table store.MemberTable, revision int64) bool {
	switch {
	case slices.Contains(e.Abandoned, table.Lineage):
		// The member stems from a recovery that the catalog has overruled.
		return true
	case e.Lineage == "", table.Lineage == e.Lineage:
		// No recovery is in effect, or the member stems from it.
		return false
	case table.ConfigIndex == 0:
		// A new member has no lineage until it receives data.
		return false
	}
	// The member has another lineage. A recovery raises the revision by RevisionBump, so a much
	// higher one comes from a later recovery than the entry's, and the entry is outdated.
	return revision < e.FirstRevision+restoreplan.RevisionBump/2
}

// wasRecovered reports whether copies of another history may exist.
func (e *Entry) wasRecovered() bool { return e.Lineage != "" || e.Abandoned != nil }

// hasLineage reports whether a member with that lineage ID belongs to the entry's history.
func (e *Entry) hasLineage(lineage string) bool {
	if e.Lineage != "" {
		return lineage == e.Lineage
	}
	// Only a recovery records the lineage ID in the entry.
	return !slices.Contains(e.Abandoned, lineage)
}

// standing is what another machine's report shows about a running member. Each value but
// notStranded is a reason for lifecycle.Facts.Superseded.
type standing string

const (
	notStranded     standing = ""
	droppedAsEmpty  standing = neverJoined
	removedByOthers standing = "the logical cluster has removed this member"
	predatesOthers  standing = "this copy is from before the logical cluster had other members"
)

// standingOf reports whether a cluster has moved on without member id. before and after are that
// member's tables from before and after the survey that returned report. Only a leader reports
// Members and a ConfigIndex.
func standingOf(id group.MemberID, before, after store.MemberTable, report clusterStatus) standing {
	hasData := before.ConfigIndex != 0
	listed := slices.Contains(report.Members, id)
	switch {
	case hasData && report.Voters != nil && report.Lineage != before.Lineage:
		// Only the catalog decides whether a recovery replaces this member's data. A report has
		// Voters whenever it includes the lineage.
		return notStranded
	case report.ConfigIndex <= uint64(before.ConfigIndex):
		// The report is not newer than the member's own configuration.
		return notStranded
	case !listed && !hasData:
		return droppedAsEmpty
	case !listed:
		return removedByOthers
	case len(before.Rows) == 1 && after.ConfigIndex == before.ConfigIndex:
		// Only the sole member could have made the next change, and this copy has not made it.
		return predatesOthers
	}
	// The member is listed, and only lags.
	return notStranded
}

// inquiry is what a machine has to find out before it starts a member.
type inquiry int

const (
	noInquiry       inquiry = iota // the data directory decides alone
	confirmCreation                // a bootstrap requires a quorum of the root to confirm the entry
	requestJoin                    // the cluster's leader decides when it receives the request
	queryLeader                    // the fate of the files depends on the leader's history
)

// inquiryFor decides on the start of a member. founder is set if isFounder holds for the machine.
func inquiryFor(f lifecycle.Facts, founder bool) inquiry {
	empty := f.Disk.State == lifecycle.Empty
	switch {
	case f.Disk.State == lifecycle.Usable && f.Superseded == "":
		// No peer keeps a member with usable data from starting.
		return noInquiry
	case f.Disk.State == lifecycle.Unusable:
		// A new member would fail on this disk too.
		return noInquiry
	case !empty:
		return queryLeader
	case f.Unwanted:
		return noInquiry
	case founder:
		return confirmCreation
	}
	return requestJoin
}

// isFounder reports whether a machine bootstraps a new cluster. The successor of a founder has its
// name but other peer URLs, and must not bootstrap the same member a second time.
func (e *Entry) isFounder(machine string, peerURLs []string) bool {
	return e.Founders[machine] != nil && slices.Equal(e.Founders[machine], peerURLs)
}

// withLeader returns f with the facts that a cluster's leader reports about the stopped member id.
func withLeader(
	f lifecycle.Facts, e *Entry, id group.MemberID, leader bootstrap.LogPosition,
) lifecycle.Facts {
	// The leader gives every request to join a new ID, so no slot is ever taken.
	f.Cluster = lifecycle.Cluster{Slot: lifecycle.Unlisted, Quorum: true, History: leader.History}

	// A copy that cannot run does not show its lineage, but a recovery also starts a new log.
	own := f.Disk.Holdings.History
	if e.wasRecovered() && own != nil && leader.History.Shared(*own) == 0 {
		f.Superseded = recovered
	}

	switch {
	case slices.Contains(leader.Removed, id):
		f.Cluster.Dismissed = true
	case f.Superseded == recovered:
		// The leader must belong to the recovery, and not to another history that was given up.
		f.Cluster.Dismissed = e.hasLineage(leader.Lineage)
	case f.Superseded == neverJoined:
		// A member without data needs no proof.
		f.Cluster.Dismissed = true
	}
	return f
}

// replacementVerdict is whether a machine may request a new member in place of one that cannot run.
// lifecycle.Decide also requires proof that the cluster has the old member's data.
type replacementVerdict int

const (
	replacementGranted  replacementVerdict = iota
	noLeaderToJoin                         // the files may be among the last copies
	tooManyReplacements                    // the disk is probably failing
)

// judgeReplacement decides for a machine that has that many data directories of the cluster.
func judgeReplacement(f lifecycle.Facts, directories int) replacementVerdict {
	switch {
	case !f.Cluster.Quorum:
		return noLeaderToJoin
	case directories > maxOldDirectories:
		return tooManyReplacements
	}
	return replacementGranted
}

// predecessorFate is what a leader does with a member that has the name of a machine which requests
// a new one.
type predecessorFate int

const (
	leavesByItself    predecessorFate = iota // it stays until the new member votes
	blocksRequest                            // the request is rejected
	removedAtOnce                            // it is removed before the new member is added
	replacedOnCatchUp                        // the promotion of the new member removes it
)

// fateOf decides on such a member. self is the leader, and connected is set if the leader has a
// connection to the member.
func (r joinRequest) fateOf(m store.Member, self group.MemberID, connected bool) predecessorFate {
	switch {
	case (connected || m.ID == self) && slices.Equal(m.PeerURLs, r.succeeds):
		// It runs on the machine that the requester replaces, and keeps its vote meanwhile.
		return leavesByItself
	case m.ID == self:
		// The leader itself has the name, so two machines use it.
		return blocksRequest
	case connected && !r.Failed:
		// Another process runs under the name. Only a member that has failed may remain connected.
		return blocksRequest
	case m.IsLearner:
		// No quorum depends on a learner.
		return removedAtOnce
	}
	return replacedOnCatchUp
}
