package sim

import "cmp"

// Counter identifies an event that simulations should reach regularly.
type Counter int

// The counters, in the order in which they are printed.
const (
	Steps Counter = iota
	Messages
	MessagesLost
	MessagesRepeated
	MessagesReordered
	Writes
	Reads
	ReadsStale
	Refusals
	Unknowns
	Elections
	Transfers
	WrongReports
	FailoversTimed
	Crashes
	CrashesInTask
	CrashesOfLeader
	CrashesWithBatch
	CrashesOfAll
	CleanRestarts
	TornTails
	BitsFlipped
	DamageRefused
	Suspensions
	Repairs
	Pauses
	Partitions
	OneWayCuts
	PairsApart
	SyncErrors
	DisksFull
	Stalls
	SnapshotsSent
	SnapshotsBroken
	SnapshotsInstalled
	SnapshotsInstalledAtStart
	LogTruncations
	Overwrites
	ForwardsLost
	BatchesSkipped
	BatchesLost
	Flushes
	Compactions
	RealStores
	WatchEvents
	WatchStreams
	WatchCompacted
	WatchProgress
	LeaseCommands
	LeasesKept
	LeasesExpired
	LeaseOrdersRefused
	AuthChanges
	DeniedAtApply
	DeniedBefore
	WithoutSpace
	OverQuota
	CompressedCommands
	ChangesMade
	ChangesLate
	ChangesCrossed
	ChangesRefused
	ChangesUnknown
	ChangesRaced
	LearnersAdded
	LearnersJoined
	LearnersPromoted
	PromotionsRefused
	VotersRemoved
	LeadersRemoved
	VotersDemoted
	ReplacesDone
	JointEntered
	JointInherited
	InstalledJoint
	GrownToFive
	MembersLeft
	LeftWithoutLog
	IDsRefused
	Wipes
	WipedRefused
	WipedRemoved
	AutopilotReplacements
	MajoritiesLost
	AloneCutShort
	BurstWrites
	Alarms
	BatchesPipelined
	BatchesOutOfOrder
	EarlyCommits
	WitnessRuns
	WitnessChanges
	WitnessVotes
	WitnessEngagements
	WitnessReleases
	WitnessCommits
	WitnessConflicts
	WitnessWritesUnknown
	WitnessDrills
	CatchUpPauses
	LocksAcquired
	LocksAbandoned
	PastReads
	PastReadsRejected
	FlushesInApply
	Defragmentations
	JobsDenied
	JobsOnNearlyFullDisk
	Backups
	WatchJumps
	SnapshotsOverConflict
	DatabaseStalls
	StallDrills
	counters
)

// counterKeys holds the keys of the counters in the JSON output.
var counterKeys = [counters]string{
	Steps:                     "steps of a core",
	Messages:                  "messages delivered",
	MessagesLost:              "messages lost",
	MessagesRepeated:          "messages delivered twice",
	MessagesReordered:         "messages held back",
	Writes:                    "writes acknowledged",
	Reads:                     "linearizable reads",
	ReadsStale:                "serializable reads",
	Refusals:                  "operations refused",
	Unknowns:                  "operations of unknown outcome",
	Elections:                 "leaders elected",
	Transfers:                 "leadership transfers asked for",
	WrongReports:              "wrong reports that a peer is down",
	FailoversTimed:            "fast failovers timed",
	Crashes:                   "crashes",
	CrashesInTask:             "crashes in the middle of a disk write, a flush or a start",
	CrashesOfLeader:           "crashes of a leader",
	CrashesWithBatch:          "crashes with an own batch under way",
	CrashesOfAll:              "power cuts of all members at once",
	CleanRestarts:             "restarts after a clean stop",
	TornTails:                 "torn tails of a log repaired",
	BitsFlipped:               "bits of a log or state flipped",
	DamageRefused:             "flipped bits refused (the others were in no use)",
	Suspensions:               "members that kept voting without a database",
	Repairs:                   "corrupt databases repaired",
	Pauses:                    "pauses",
	Partitions:                "partitions",
	OneWayCuts:                "one-way cuts",
	PairsApart:                "pairs of members cut off from each other alone",
	SyncErrors:                "members stopped by a failed sync",
	DisksFull:                 "members stopped by a full disk",
	Stalls:                    "stalls of a disk",
	DatabaseStalls:            "stalls of a database beside a working log",
	StallDrills:               "handovers of a stalled leader timed",
	SnapshotsSent:             "states streamed",
	SnapshotsBroken:           "state streams broken midway",
	SnapshotsInstalled:        "received states installed",
	SnapshotsInstalledAtStart: "received states installed at the start after a crash",
	LogTruncations:            "log truncations",
	Overwrites:                "log entries overwritten",
	ForwardsLost:              "forwarded batches lost on the way",
	BatchesSkipped:            "batches skipped as applied before",
	BatchesLost:               "own batches applied by a received state, results lost",
	Flushes:                   "flushes of a state",
	Compactions:               "compactions",
	RealStores:                "runs over the real store",
	WatchEvents:               "events told to watchers",
	WatchStreams:              "watch streams begun",
	WatchCompacted:            "watchers told that what they want is compacted",
	WatchProgress:             "progress notices to watchers",
	LeaseCommands:             "commands about leases carried out",
	LeasesKept:                "leases kept alive",
	LeasesExpired:             "leases expired",
	LeaseOrdersRefused:        "orders of a leader refused",
	AuthChanges:               "changes of users, roles and permissions",
	DeniedAtApply:             "requests denied when they were applied",
	DeniedBefore:              "requests denied before they were proposed or read",
	WithoutSpace:              "requests refused for want of space when they were applied",
	CompressedCommands:        "compressed commands",
	OverQuota:                 "writes rejected by a prefix quota",
	ChangesMade:               "changes of the membership made",
	ChangesLate:               "changes refused because the membership had changed",
	ChangesCrossed:            "changes refused because another one was under way",
	ChangesRefused:            "changes refused for other reasons",
	ChangesUnknown:            "changes of unknown outcome",
	ChangesRaced:              "changes asked for at two members at once",
	LearnersAdded:             "learners added",
	LearnersJoined:            "new members that have received the state",
	LearnersPromoted:          "learners made voters",
	PromotionsRefused:         "promotions refused because the learner is behind",
	VotersRemoved:             "voters removed",
	LeadersRemoved:            "leaders removed",
	VotersDemoted:             "voters made learners",
	ReplacesDone:              "voters replaced in one change",
	JointEntered:              "joint configurations entered",
	JointInherited:            "joint configurations left by another leader than entered them",
	InstalledJoint:            "received states installed in a joint configuration",
	GrownToFive:               "groups grown to five voters",
	MembersLeft:               "removed members that have stopped",
	LeftWithoutLog:            "removed members that others told so",
	IDsRefused:                "ids refused that had been removed",
	Wipes:                     "disks of members lost",
	WipedRefused:              "members with a lost disk refused",
	WipedRemoved:              "members with a lost disk removed, after all is healed",
	AutopilotReplacements:     "replacements started by autopilot",
	MajoritiesLost:            "groups of which one machine was left, which went on alone",
	AloneCutShort:             "beginnings alone cut short by a crash",
	BurstWrites:               "writes of many clients at once",
	Alarms:                    "looks of a loop at what had to wait",
	BatchesPipelined:          "pipelined batches",
	BatchesOutOfOrder:         "local batches committed ahead of their predecessor",
	EarlyCommits:              "entries committed by a follower before the leader",
	WitnessRuns:               "runs with a witness",
	WitnessChanges:            "witnesses added, replaced or removed",
	WitnessVotes:              "votes of a witness",
	WitnessEngagements:        "witness engagements by a leader",
	WitnessReleases:           "witness releases",
	WitnessCommits:            "commits that needed a witness",
	WitnessConflicts:          "witness writes rejected by their condition",
	WitnessWritesUnknown:      "witness writes of unknown outcome",
	WitnessDrills:             "witness failovers timed",
	CatchUpPauses:             "timers fired while a lagging follower was paced",
	LocksAcquired:             "locks acquired",
	LocksAbandoned:            "lock requests that failed with a write in flight",
	PastReads:                 "reads at a past revision",
	PastReadsRejected:         "reads rejected for their revision",
	FlushesInApply:            "flushes in the middle of an apply",
	Defragmentations:          "defragmentations",
	JobsDenied:                "jobs denied for lack of disk space",
	JobsOnNearlyFullDisk:      "jobs run on a nearly full disk",
	Backups:                   "backups read",
	WatchJumps:                "watches started at a random revision",
	SnapshotsOverConflict:     "snapshots installed over a conflicting entry",
}

// String returns the counter's key in the JSON output. The keys must not change.
func (c Counter) String() string { return counterKeys[c] }

// counterLabels holds the display text of the counters whose JSON key is not self-explanatory.
var counterLabels = [counters]string{
	Steps:                     "Raft core steps",
	MessagesReordered:         "messages with a long delay",
	Refusals:                  "operations rejected",
	Transfers:                 "leadership transfers requested",
	CrashesInTask:             "crashes during a disk write, a flush or startup",
	CrashesWithBatch:          "crashes with a local proposal batch in flight",
	TornTails:                 "torn Raft log tails repaired",
	BitsFlipped:               "bits flipped in a Raft log or state machine",
	DamageRefused:             "flipped bits detected (the others were in unused space)",
	OneWayCuts:                "one-way partitions",
	PairsApart:                "partial partitions between two members",
	Stalls:                    "disk stalls",
	SnapshotsSent:             "snapshots sent",
	SnapshotsBroken:           "snapshot transfers interrupted",
	SnapshotsInstalled:        "snapshots installed",
	SnapshotsInstalledAtStart: "snapshots installed at startup after a crash",
	ForwardsLost:              "forwarded batches lost",
	BatchesSkipped:            "duplicate batches skipped",
	BatchesLost:               "local batches applied through a snapshot, results lost",
	Flushes:                   "state machine flushes",
	RealStores:                "runs with the real store",
	WatchEvents:               "watch events delivered",
	WatchStreams:              "watch streams opened",
	WatchCompacted:            "watches canceled by compaction",
	WatchProgress:             "watch progress notifications",
	LeaseCommands:             "lease commands applied",
	LeasesKept:                "lease keep-alives acknowledged",
	LeaseOrdersRefused:        "lease expiry commands rejected",
	WithoutSpace:              "requests rejected by the NOSPACE alarm when they were applied",
	ChangesMade:               "membership changes applied",
	ChangesLate:               "membership changes rejected as outdated",
	ChangesCrossed:            "membership changes rejected while another was in progress",
	ChangesRefused:            "membership changes rejected for other reasons",
	ChangesUnknown:            "membership changes of unknown outcome",
	ChangesRaced:              "membership changes requested concurrently",
	LearnersJoined:            "new members that received a snapshot",
	LearnersPromoted:          "learners promoted",
	PromotionsRefused:         "promotions rejected because the learner was lagging",
	VotersDemoted:             "voters demoted",
	JointInherited:            "joint configurations completed by a new leader",
	InstalledJoint:            "snapshots installed in a joint configuration",
	LeftWithoutLog:            "removed members that learned of their removal from a peer",
	IDsRefused:                "reused member IDs rejected",
	Wipes:                     "member disks wiped",
	WipedRefused:              "wiped members rejected",
	WipedRemoved:              "wiped members removed after healing",
	MajoritiesLost:            "new clusters forced after a loss of quorum",
	AloneCutShort:             "forced new clusters interrupted by a crash",
	BurstWrites:               "burst writes",
	Alarms:                    "event loop timers fired",
}

// Label returns a human-readable description of the counter.
func (c Counter) Label() string { return cmp.Or(counterLabels[c], counterKeys[c]) }

// Counts holds the value of each counter.
type Counts [counters]int64

// Add adds o to c.
func (c *Counts) Add(o Counts) {
	for i := range c {
		c[i] += o[i]
	}
}

// Counters returns all counters in order.
func Counters() []Counter {
	out := make([]Counter, counters)
	for i := range out {
		out[i] = Counter(i)
	}
	return out
}
