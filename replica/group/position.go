package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/util/wire"
)

var (
	// ErrNotStaged is returned by StateMachine.Install if no complete snapshot is staged at the
	// requested position.
	ErrNotStaged = errors.New("no snapshot is staged at this position")
	// ErrMalformed is returned, wrapped, for input that cannot be decoded.
	ErrMalformed = errors.New("malformed")
)

// Position is the replication metadata of a state machine: the last applied entry, the
// configuration at that entry, and each member's last applied batch. It must be stored atomically
// with the state (invariant R1 in docs/internals/invariants.md).
type Position struct {
	Index  Index
	Term   Term
	Config Configuration
	// ConfigIndex is the index of the last entry that changed Config or whose change was rejected.
	// It acts as the configuration's version for Reconfiguration.If (invariant R25).
	ConfigIndex Index
	// Sessions holds the last applied batch of every member that has proposed one. It is used to
	// deduplicate batches that were proposed more than once. The map is shared between copies of a
	// Position and must not be modified.
	Sessions map[MemberID]Session
}

// Session identifies the last applied batch of one member.
type Session struct {
	Boot uint64
	Seq  uint64
}

// Seen reports whether the batch o must be skipped: either it was applied at or before p, or its
// proposer has restarted and a batch from after the restart has been applied. In the second case,
// no client is waiting for the outcome.
func (p Position) Seen(o Origin) bool {
	s := p.Sessions[o.Member]
	return o.Boot < s.Boot || o.Boot == s.Boot && o.Seq <= s.Seq
}

// IsNext reports whether the batch o directly follows its proposer's last applied batch.
func (p Position) IsNext(o Origin) bool {
	return p.Sessions[o.Member] == Session{Boot: o.Boot, Seq: o.Seq - 1}
}

// Removed reports whether id, which must have been a member at some point, has been removed.
func (p Position) Removed(id MemberID) bool { return p.ConfigIndex != 0 && !p.Config.Contains(id) }

const (
	positionVersion = 2
	// maxMembers limits the length of each list in a decoded position.
	maxMembers = 1 << 12
)

// Encode returns the canonical encoding of p: a version byte followed by unsigned varints. Lists
// are prefixed with their length, and sessions are sorted by member ID. A witness is the last of
// its half's voters.
//
//	version=2 | index | term | voters | learners | votersOutgoing | learnersNext |
//	autoLeave | configIndex | n | (member | boot | seq) * n
//
// Version 1 lacks configIndex. DecodePosition still accepts it and leaves ConfigIndex zero.
func (p Position) Encode() []byte {
	b := make([]byte, 0, 64+32*len(p.Sessions))
	b = append(b, positionVersion)
	b = binary.AppendUvarint(b, uint64(p.Index))
	b = binary.AppendUvarint(b, uint64(p.Term))
	for _, list := range [][]MemberID{
		withWitness(p.Config.Voters, p.Config.Witness), p.Config.Learners,
		withWitness(p.Config.VotersOutgoing, p.Config.WitnessOutgoing), p.Config.LearnersNext,
	} {
		b = binary.AppendUvarint(b, uint64(len(list)))
		for _, id := range list {
			b = binary.AppendUvarint(b, uint64(id))
		}
	}
	var autoLeave uint64
	if p.Config.AutoLeave {
		autoLeave = 1
	}
	b = binary.AppendUvarint(b, autoLeave)
	b = binary.AppendUvarint(b, uint64(p.ConfigIndex))
	b = binary.AppendUvarint(b, uint64(len(p.Sessions)))
	var room [16]MemberID
	ids := slices.AppendSeq(room[:0], maps.Keys(p.Sessions))
	slices.Sort(ids)
	for _, id := range ids {
		s := p.Sessions[id]
		b = binary.AppendUvarint(b, uint64(id))
		b = binary.AppendUvarint(b, s.Boot)
		b = binary.AppendUvarint(b, s.Seq)
	}
	return b
}

// DecodePosition decodes the output of Encode. Errors wrap ErrMalformed.
func DecodePosition(b []byte) (Position, error) {
	var p Position
	if len(b) == 0 || b[0] != 1 && b[0] != positionVersion {
		return p, fmt.Errorf("failed to decode the position: %w: expected version 1 or %d in "+
			"the first of %d bytes",
			ErrMalformed, positionVersion, len(b))
	}
	d := wire.Decoder{Rest: b[1:]}
	p.Index = Index(d.Uint())
	p.Term = Term(d.Uint())
	for _, list := range []*[]MemberID{
		&p.Config.Voters, &p.Config.Learners, &p.Config.VotersOutgoing, &p.Config.LearnersNext,
	} {
		n := d.Count(maxMembers)
		for range n {
			*list = append(*list, MemberID(d.Uint()))
		}
	}
	p.Config = p.Config.separateWitnesses()
	p.Config.AutoLeave = d.Count(1) == 1
	if b[0] > 1 {
		p.ConfigIndex = Index(d.Uint())
	}
	if n := d.Count(maxMembers); n > 0 {
		p.Sessions = make(map[MemberID]Session, n)
		for range n {
			id := MemberID(d.Uint())
			p.Sessions[id] = Session{Boot: d.Uint(), Seq: d.Uint()}
		}
	}
	if err := finish(d); err != nil {
		return Position{}, fmt.Errorf("failed to decode the position: %w", err)
	}
	return p, nil
}

// finish verifies that d consumed its whole input without error.
func finish(d wire.Decoder) error {
	if d.Bad {
		return fmt.Errorf("%w: truncated or out of bounds", ErrMalformed)
	}
	if len(d.Rest) != 0 {
		return fmt.Errorf("%w: %d trailing bytes", ErrMalformed, len(d.Rest))
	}
	return nil
}
