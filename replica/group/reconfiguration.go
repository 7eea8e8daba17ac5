package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// These errors reject a configuration change. The change was not applied and never will be.
var (
	// ErrConfigChanged is returned if Reconfiguration.If does not match the current configuration.
	ErrConfigChanged = errors.New("the configuration was changed concurrently")
	// ErrReconfiguring is returned while another change is in progress.
	ErrReconfiguring = errors.New("another configuration change is in progress")
	// ErrNoVoters is returned for a change that would leave the group without voters.
	ErrNoVoters = errors.New("the change would leave the group without voters")
	// ErrNotMember is returned for an attempt to remove an ID that is not in the configuration.
	ErrNotMember = errors.New("not a member")
	// ErrNotStarted is returned for an attempt to make a voter of a member that is not a learner,
	// or of a learner that has not yet started (invariants R24 and R25).
	ErrNotStarted = errors.New("only a learner that has started can become a voter")
	// ErrTooManyMembers is returned for a change that would exceed MaxMembers.
	ErrTooManyMembers = errors.New("too many members")
	// ErrBadChange is returned for a change that lists a member twice, lists member 0, exceeds a
	// size limit or would result in two witnesses, or in a witness with fewer than two voters.
	ErrBadChange = errors.New("invalid configuration change")
)

const (
	// MaxMembers is the maximum number of members in a configuration, including learners.
	MaxMembers = 256
	// MaxChangeMembers is the maximum number of members listed in one change.
	MaxChangeMembers = 64
	// MaxChangeContextBytes is the maximum size of Reconfiguration.Context.
	MaxChangeContextBytes = 256 << 10
)

// Reconfiguration is an atomic configuration change. A change that affects more than one member
// uses joint consensus. A change that lists no members only advances Position.ConfigIndex and
// delivers its Context to the state machine.
type Reconfiguration struct {
	// If makes the change conditional: it is applied only if Position.ConfigIndex equals If
	// (invariant R25).
	If Index
	// Add lists the members to promote to voters. Each must be a learner that has started, or
	// already a voter. New members always join as learners (invariant R25).
	Add []MemberID
	// Learn lists the members to add as learners. An existing voter is demoted.
	Learn []MemberID
	// Remove lists the members to remove.
	Remove []MemberID
	// AddWitness adds a witness, whose record must exist; see replica.CreateWitness. RemoveWitness
	// removes one. Set both to replace the witness. Release 8451e20 does not support witnesses.
	AddWitness, RemoveWitness MemberID
	// Context is opaque application data, passed to the state machine in ConfigChange.
	Context []byte
}

// Validate checks the change independently of any configuration. Errors wrap ErrBadChange.
func (r Reconfiguration) Validate() error {
	ids := slices.Concat(r.Add, r.Learn, r.Remove)
	slices.Sort(ids)
	switch {
	case len(ids) > MaxChangeMembers:
		return fmt.Errorf("%w: it lists %d members, the maximum is %d", ErrBadChange, len(ids),
			MaxChangeMembers)
	case len(r.Context) > MaxChangeContextBytes:
		return fmt.Errorf("%w: its context has %d bytes, the maximum is %d", ErrBadChange,
			len(r.Context),
			MaxChangeContextBytes)
	case len(ids) > 0 && ids[0] == 0:
		return fmt.Errorf("%w: member ID 0 is not valid", ErrBadChange)
	case slices.ContainsFunc(ids, MemberID.IsWitness):
		return fmt.Errorf("%w: a member has an ID that is reserved for witnesses", ErrBadChange)
	case r.AddWitness != 0 && (!r.AddWitness.IsWitness() || r.AddWitness == r.RemoveWitness),
		r.RemoveWitness != 0 && !r.RemoveWitness.IsWitness():
		return fmt.Errorf("%w: a witness needs its own ID from NewWitnessID", ErrBadChange)
	}
	for i := 1; i < len(ids); i++ {
		if ids[i] == ids[i-1] {
			return fmt.Errorf("%w: member %s is listed twice", ErrBadChange, ids[i])
		}
	}
	return nil
}

// ProposedChange is a Reconfiguration together with its proposer. Origin.Seq numbers the changes of
// a boot separately from its batches.
type ProposedChange struct {
	Origin Origin
	Reconfiguration
}

const changeVersion = 1

// Encode returns the data for an EntryConfChangeV2 log entry: a raftpb.ConfChangeV2 with the
// context below. The version is one byte, and all other numbers are unsigned varints.
//
//	version=1 | member | boot | seq | if | context
func (c ProposedChange) Encode() ([]byte, error) {
	v2 := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionAuto.Enum()}
	for _, part := range []struct {
		kind raftpb.ConfChangeType
		ids  []MemberID
	}{
		{raftpb.ConfChangeAddNode, withWitness(c.Add, c.AddWitness)},
		{raftpb.ConfChangeAddLearnerNode, c.Learn},
		{raftpb.ConfChangeRemoveNode, withWitness(c.Remove, c.RemoveWitness)},
	} {
		for _, id := range part.ids {
			v2.Changes = append(v2.Changes, &raftpb.ConfChangeSingle{
				Type: part.kind.Enum(), NodeId: new(uint64(id)),
			})
		}
	}
	if len(v2.Changes) == 0 { // an empty ConfChangeV2 would mean "leave the joint configuration"
		v2.Changes = append(v2.Changes, &raftpb.ConfChangeSingle{
			Type: raftpb.ConfChangeUpdateNode.Enum(), NodeId: new(uint64(c.Origin.Member)),
		})
	}
	b := []byte{changeVersion}
	for _, n := range []uint64{uint64(c.Origin.Member), c.Origin.Boot, c.Origin.Seq, uint64(c.If)} {
		b = binary.AppendUvarint(b, n)
	}
	v2.Context = append(b, c.Context...)
	data, err := proto.Marshal(v2)
	if err != nil {
		return nil, fmt.Errorf("failed to encode configuration change: %w", err)
	}
	return data, nil
}

// DecodeChange decodes the output of Encode. Errors wrap ErrMalformed.
func DecodeChange(data []byte) (ProposedChange, error) {
	var c ProposedChange
	var v2 raftpb.ConfChangeV2
	if err := proto.Unmarshal(data, &v2); err != nil {
		return c, fmt.Errorf("configuration change: %w: %w", ErrMalformed, err)
	}
	b := v2.GetContext()
	if len(b) == 0 || b[0] != changeVersion {
		return c,
			fmt.Errorf("configuration change: %w: expected version %d in the first of %d bytes",
				ErrMalformed, changeVersion, len(b))
	}
	d := wire.Decoder{Rest: b[1:]}
	c.Origin = Origin{Member: MemberID(d.Uint()), Boot: d.Uint(), Seq: d.Uint()}
	c.If = Index(d.Uint())
	if d.Bad || v2.GetTransition() != raftpb.ConfChangeTransitionAuto || len(v2.GetChanges()) == 0 {
		return ProposedChange{}, fmt.Errorf("configuration change: %w", ErrMalformed)
	}
	if len(d.Rest) > 0 {
		c.Context = d.Rest
	}
	for _, one := range v2.GetChanges() {
		id := MemberID(one.GetNodeId())
		switch one.GetType() {
		case raftpb.ConfChangeAddNode:
			c.Add = append(c.Add, id)
		case raftpb.ConfChangeAddLearnerNode:
			c.Learn = append(c.Learn, id)
		case raftpb.ConfChangeRemoveNode:
			c.Remove = append(c.Remove, id)
		case raftpb.ConfChangeUpdateNode:
			if len(v2.GetChanges()) > 1 {
				return ProposedChange{},
					fmt.Errorf("configuration change: %w: a no-op is combined with other changes",
						ErrMalformed)
			}
		default:
			return ProposedChange{}, fmt.Errorf("configuration change: %w: unknown type %d",
				ErrMalformed, one.GetType())
		}
	}
	c.Add, c.AddWitness = cutWitness(c.Add)
	c.Remove, c.RemoveWitness = cutWitness(c.Remove)
	if err := c.Validate(); err != nil {
		return ProposedChange{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return c, nil
}

// IsJoint reports whether c is a joint configuration.
func (c Configuration) IsJoint() bool { return len(c.VotersOutgoing) > 0 }

// Members returns all members of c in ascending ID order, including both halves of a joint
// configuration.
func (c Configuration) Members() []MemberID {
	all := slices.Concat(c.Voters, c.Learners, c.VotersOutgoing, c.LearnersNext)
	slices.Sort(all)
	return slices.Compact(all)
}
