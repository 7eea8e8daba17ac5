package group

import (
	"fmt"
	"slices"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"
)

// MemberID identifies a member of a group. IDs are never reused, and zero means no member.
type MemberID uint64

// String returns the ID in hexadecimal without leading zeros, as etcd prints it.
func (id MemberID) String() string { return strconv.FormatUint(uint64(id), 16) }

// ParseMemberID parses the format produced by String.
func ParseMemberID(s string) (MemberID, error) {
	n, err := strconv.ParseUint(s, 16, 64)
	if err != nil || n == 0 {
		return 0,
			fmt.Errorf("invalid member ID %q: expected a non-zero hexadecimal number of at most "+
				"16 digits", s)
	}
	return MemberID(n), nil
}

// Index is the position of an entry in the Raft log, starting at 1.
type Index uint64

// Term is a Raft term.
type Term uint64

// Configuration lists the voters and learners of a group. It mirrors raftpb.ConfState, except that
// a witness, which is a voter to Raft, is not listed among the members.
type Configuration struct {
	// Voters are the voting members. In a joint configuration, they are the incoming half.
	Voters []MemberID
	// Learners receive the log but do not vote.
	Learners []MemberID
	// VotersOutgoing is the outgoing half of a joint configuration, and is otherwise empty.
	VotersOutgoing []MemberID
	// LearnersNext are outgoing voters that become learners when the group leaves the joint
	// configuration.
	LearnersNext []MemberID
	// AutoLeave is set if the leader leaves the joint configuration automatically.
	AutoLeave bool
	// Witness is the tie-breaking voter that stores no log, or zero. WitnessOutgoing is the witness
	// of the outgoing half of a joint configuration.
	Witness, WitnessOutgoing MemberID
}

// ConfigurationOf converts a raftpb.ConfState to a Configuration.
func ConfigurationOf(cs *raftpb.ConfState) Configuration {
	return Configuration{
		Voters:         memberIDs(cs.GetVoters()),
		Learners:       memberIDs(cs.GetLearners()),
		VotersOutgoing: memberIDs(cs.GetVotersOutgoing()),
		LearnersNext:   memberIDs(cs.GetLearnersNext()),
		AutoLeave:      cs.GetAutoLeave(),
	}.separateWitnesses()
}

// separateWitnesses moves the witnesses from the lists of voters to their own fields.
func (c Configuration) separateWitnesses() Configuration {
	c.Voters, c.Witness = cutWitness(c.Voters)
	c.VotersOutgoing, c.WitnessOutgoing = cutWitness(c.VotersOutgoing)
	return c
}

// ConfState converts c to a raftpb.ConfState that shares no memory with c.
func (c Configuration) ConfState() *raftpb.ConfState {
	cs := &raftpb.ConfState{
		Voters:         numbers(withWitness(c.Voters, c.Witness)),
		Learners:       numbers(c.Learners),
		VotersOutgoing: numbers(withWitness(c.VotersOutgoing, c.WitnessOutgoing)),
		LearnersNext:   numbers(c.LearnersNext),
	}
	if c.AutoLeave {
		cs.AutoLeave = new(true)
	}
	return cs
}

// Contains reports whether id is a voter or learner in either half of c.
func (c Configuration) Contains(id MemberID) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.Learners, id) ||
		slices.Contains(c.VotersOutgoing, id) || slices.Contains(c.LearnersNext, id)
}

// IsVoter reports whether id is a voter in either half of c.
func (c Configuration) IsVoter(id MemberID) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.VotersOutgoing, id)
}

// IsQuorum reports whether ids, which must be distinct, form a majority of the voters. A joint
// configuration requires a majority in both halves. A witness counts as a voter, and ids may
// include it.
func (c Configuration) IsQuorum(ids ...MemberID) bool {
	decide := func(voters []MemberID, witness MemberID) bool {
		n, size := 0, len(voters)
		if witness != 0 {
			size++
		}
		for _, id := range ids {
			if slices.Contains(voters, id) || id == witness && id != 0 {
				n++
			}
		}
		return 2*n > size
	}
	return decide(c.Voters, c.Witness) &&
		(!c.IsJoint() || decide(c.VotersOutgoing, c.WitnessOutgoing))
}

func memberIDs(in []uint64) []MemberID {
	if len(in) == 0 {
		return nil
	}
	out := make([]MemberID, len(in))
	for i, n := range in {
		out[i] = MemberID(n)
	}
	return out
}

func numbers(in []MemberID) []uint64 {
	if len(in) == 0 {
		return nil
	}
	out := make([]uint64, len(in))
	for i, n := range in {
		out[i] = uint64(n)
	}
	return out
}
