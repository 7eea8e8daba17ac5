package operator

// Excuse is a situation in which the oracle does not apply one of its rules, because no member can
// detect the mistake, or because no safe way to continue exists.
type Excuse string

// This is the complete list of excuses. docs/concepts/guarantees.md must agree with it.
const (
	// No running member has the write: every disk went back together, or the disks that have the
	// write are stopped or not mounted. The cluster serves without the write, and reports no
	// problem until such a disk returns.
	NoCopyRunning Excuse = "no running member has the write"

	// The operator wiped or reverted every disk that had the write.
	LastCopyDeleted Excuse = "the operator deleted the last copy"

	// A member records that an entry is committed with its next append. Until then, it cannot
	// distinguish its newest write from an uncommitted entry, which Raft overwrites. This matters
	// only if the other disks that acknowledged the write have lost it.
	CommitNotRecorded Excuse = "the member had not recorded that its newest write was committed"

	// The machine that has the write is not a member: it was left out of a recovery, a forced new
	// cluster or a restore, or it belongs to a staging copy. It still keeps its data.
	NotAMember Excuse = "the machine that has the write is not a member"

	// A member with an empty, old, foreign, recovered or full disk ran while the intact members had
	// no quorum. It may have helped to elect a leader that lacks writes, so the cluster may be
	// unavailable until the operator resolves the conflict.
	NoIntactQuorum Excuse = "a damaged member ran while the intact members had no quorum"

	// Members that cannot reach each other cannot compare their histories, and those in a minority
	// do not serve.
	Partitioned Excuse = "some members could not reach the others"

	// One of two members cannot continue alone if it may have missed writes, or if it cannot write
	// the witness.
	WitnessCannotVote Excuse = "the witness cannot vote for the remaining member"

	// A copied or reverted witness can vote twice while the members are not connected. Copies with
	// equal records cannot be distinguished.
	WitnessCopied Excuse = "the witness was copied or reverted"

	// While a member is down, a copy of it at another address looks like the member after a move.
	CopyLooksLikeMove Excuse = "a copy ran while its original was down"
	// TokenReused applies to a single member that was restored with the token of an earlier
	// restore. A member of that cluster stops it, as if the restore were incomplete (invariant
	// R63).
	TokenReused Excuse = "a restore has reused the token of a cluster that still has members"
)
