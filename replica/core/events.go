package core

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Event is an input to Core.Step. The types below implement it.
type Event interface{ event() }

type (
	// Tick advances the member's logical clock by one tick.
	Tick struct{}

	// Receive delivers messages from other members in order of arrival. They must have passed
	// CheckMessage.
	Receive struct{ Messages []*raftpb.Message }

	// Propose submits the member's next batch of commands. It is allowed only if CanPropose is
	// true.
	Propose struct {
		Commands [][]byte
	}

	// Withdraw removes commands from the local batch Seq, because their callers no longer wait for
	// them. A copy that has been sent may still be applied, but later copies omit them. Positions
	// are ascending indexes into the commands that remain after earlier Withdraw events.
	Withdraw struct {
		Seq       uint64
		Positions []int
	}

	// Read requests an index that covers all writes acknowledged so far. It is allowed only if
	// CanRead is true. The resulting ReadIndex has the same ID.
	Read struct{ ID uint64 }

	// RequestIndex is like Read, but its result does not wait for the index to be committed, and so
	// depends on no member's disk. It is allowed only if CanRequestIndex is true.
	RequestIndex struct{ ID uint64 }

	// LogWritten reports that appends are durable. It is produced by LogWriter.Write.
	LogWritten struct {
		Messages []*raftpb.Message
		// Installed is the position of the snapshot that was installed, or nil.
		Installed *group.Position
	}

	// Applied reports that entries have been applied. It is produced by Applier.Apply.
	Applied struct {
		Messages []*raftpb.Message
		Changes  []configChange
		Decided  []uint64 // sequence numbers of the local configuration changes decided
		Position group.Position
		// OutOfOrder is the sequence number of the last local batch that was skipped because it was
		// committed ahead of its predecessor, or 0.
		OutOfOrder uint64
	}

	// Unreachable reports that messages to a member were lost.
	Unreachable struct{ Member group.MemberID }

	// PeerDown reports that a member's process appears to have exited. If that member is the
	// leader, an election starts without waiting for the timeout. The report may be wrong.
	PeerDown struct{ Member group.MemberID }

	// PeerUp reports that a member is running again after a PeerDown.
	PeerUp struct{ Member group.MemberID }

	// SnapshotSent reports the result of a snapshot transfer.
	SnapshotSent struct {
		Member group.MemberID
		OK     bool
	}

	// TransferLeadership requests a leadership transfer to To. A follower forwards it to the
	// leader, which keeps serving until To has responded and has all committed entries.
	TransferLeadership struct{ To group.MemberID }

	// Campaign starts an election immediately.
	Campaign struct{}

	// Reconfigure submits the member's next configuration change. It is allowed only if
	// CanReconfigure is true. Change.If must be the index of the configuration to change. The
	// result appears in Outcome.Changes, under the sequence number that OwnChange returns after the
	// step.
	Reconfigure struct{ Change group.Reconfiguration }

	// ForgetChange stops retrying the local configuration change Seq. The change may still be
	// applied.
	ForgetChange struct{ Seq uint64 }
)

func (Tick) event()               {}
func (Receive) event()            {}
func (Propose) event()            {}
func (Withdraw) event()           {}
func (Read) event()               {}
func (RequestIndex) event()       {}
func (LogWritten) event()         {}
func (Applied) event()            {}
func (Unreachable) event()        {}
func (PeerDown) event()           {}
func (PeerUp) event()             {}
func (SnapshotSent) event()       {}
func (TransferLeadership) event() {}
func (Campaign) event()           {}
func (Reconfigure) event()        {}
func (ForgetChange) event()       {}

// Effects is the work that results from a step. Messages, appends and applies are independent of
// one another, but each kind must be processed in order.
type Effects struct {
	// Messages can be sent immediately and may be lost. A MsgSnap has no data; the caller streams
	// the snapshot.
	Messages []*raftpb.Message
	// Appends must be passed to LogWriter.Write.
	Appends []Append
	// Applies must be passed to Applier.Apply.
	Applies []Apply
	// Reads lists the reads whose index has been confirmed.
	Reads []ReadIndex
	// Indexes lists the results of RequestIndex events.
	Indexes []ReadIndex
	// WitnessCalls must be executed in the background. They may overlap, fail or never complete.
	WitnessCalls []WitnessCall
}

// Append is one write to the log (entries, hard state or snapshot metadata), together with the
// messages that must wait for it.
type Append struct{ message *raftpb.Message }

// SnapshotTerm returns the term of the snapshot that the append installs, or 0.
func (a Append) SnapshotTerm() group.Term {
	return group.Term(a.message.GetSnapshot().GetMetadata().GetTerm())
}

// Snapshot returns the index of the snapshot that the append installs, or 0.
func (a Append) Snapshot() group.Index {
	return group.Index(a.message.GetSnapshot().GetMetadata().GetIndex())
}

// Entries returns the entries to write, which must not be modified.
func (a Append) Entries() []*raftpb.Entry { return a.message.GetEntries() }

// EntryBytes returns the total size of the data in the append's entries.
func (a Append) EntryBytes() int {
	size := 0
	for _, e := range a.message.GetEntries() {
		size += len(e.GetData())
	}
	return size
}

// Apply is a sequence of committed entries.
type Apply struct{ message *raftpb.Message }

// Entries returns the committed entries, which must not be modified.
func (a Apply) Entries() []*raftpb.Entry { return a.message.GetEntries() }

// ReadIndex is the response to a Read. The state at Index or later includes every write that was
// acknowledged before the read began.
type ReadIndex struct {
	ID    uint64
	Index group.Index
}

// Role is a member's role in the current term.
type Role uint8

// The roles from the Raft paper, plus Learner, which is a non-voting follower.
const (
	Follower Role = iota
	Candidate
	Leader
	Learner
)

var roleNames = [...]string{
	Follower: "follower", Candidate: "candidate", Leader: "leader", Learner: "learner",
}

func (r Role) String() string { return roleNames[r] }

// Status is a member's view of its group.
type Status struct {
	ID        group.MemberID
	Role      Role
	Term      group.Term
	Leader    group.MemberID // zero if unknown
	Committed group.Index
	// CommittedInTerm reports whether an entry of the current term is known to be committed.
	CommittedInTerm bool
	// Applied is the last entry that Raft knows to be applied. Raft may still read any later entry,
	// so the log must keep those. The state machine may be ahead of it, after a repair by far.
	Applied group.Index
	// FailingOver is set while Leader is zero because the leader was reported down, for at most an
	// election timeout. A new leader is normally known within milliseconds.
	FailingOver bool
	// Transferred is the last term that this member led, if it is or was transferring its
	// leadership at the end of that term. Otherwise it is 0.
	Transferred group.Term
}
