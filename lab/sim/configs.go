package sim

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/group"
)

// configs is the history of the group's configurations, as seen by the invariant checks.
type configs struct {
	// at holds the configuration that resulted from each configuration entry. It must be the same
	// on every member.
	at map[group.Index]group.Configuration
	// last is the index of the latest configuration.
	last group.Index
	// order lists the indexes of all configurations in ascending order.
	order []group.Index
	// in holds every ID that was ever a member, and voted every ID that was ever a voter. out maps
	// each removed member to the entry that removed it; IDs are never reused (R24).
	in, voted map[group.MemberID]bool
	out       map[group.MemberID]group.Index
	// joint is the change that entered the latest joint configuration, and term is the term of its
	// entry.
	joint *change
	term  group.Term
}

func newConfigs(initial []group.MemberID) configs {
	c := configs{
		at:    map[group.Index]group.Configuration{statemachine.FirstConfig: {Voters: initial}},
		in:    map[group.MemberID]bool{},
		voted: map[group.MemberID]bool{},
		out:   map[group.MemberID]group.Index{},
		last:  statemachine.FirstConfig,
		order: []group.Index{statemachine.FirstConfig},
	}
	for _, id := range initial {
		c.in[id], c.voted[id] = true, true
	}
	return c
}

// now returns the latest configuration that any member has applied.
func (c *configs) now() group.Configuration { return c.at[c.last] }

// changed records the configuration that a member derived from the entry at index. It returns an
// error if that violates an invariant.
func (c *configs) changed(index group.Index, now group.Configuration) error {
	if before, known := c.at[index]; known {
		if !sameConfiguration(before, now) {
			return fmt.Errorf("configurations differ at entry %d: %+v, and %+v", index, before, now)
		}
		return nil
	}
	if index < c.last {
		return fmt.Errorf("entry %d changes the configuration to %+v, but other members reached "+
			"entry %d without applying that change", index, now, c.last)
	}
	before := c.now()
	c.at[index], c.last = now, index
	c.order = append(c.order, index)
	for _, id := range before.Members() {
		if !now.Contains(id) {
			c.out[id] = index
		}
	}
	for _, id := range now.Members() {
		if at, was := c.out[id]; was {
			return fmt.Errorf("entry %d adds member %s again, which entry %d removed", index, id,
				at)
		}
		c.in[id] = true
		c.voted[id] = c.voted[id] || now.IsVoter(id)
	}
	if a, b, ok := disjointQuorums(before, now); ok {
		return fmt.Errorf("entry %d: quorum %v before the change and quorum %v after it do not "+
			"intersect: %+v, then %+v", index, a, b, before, now)
	}
	return nil
}

// refused records a change that every member rejected when applying it. The configuration is
// unchanged but gets a new index.
func (c *configs) refused(index group.Index) {
	if index > c.last {
		c.at[index], c.last = c.now(), index
		c.order = append(c.order, index)
	}
}

// gone returns the IDs of all removed members in ascending order.
func (c *configs) gone() []group.MemberID { return slices.Sorted(maps.Keys(c.out)) }

// before returns the index of the configuration in force at an entry.
func (c *configs) before(index group.Index) group.Index {
	i, found := slices.BinarySearch(c.order, index)
	if !found {
		i--
	}
	return c.order[max(i, 0)]
}

// isQuorum reports whether the subset of ids selected by the bits of set is a quorum of c.
func isQuorum(c group.Configuration, ids []group.MemberID, set uint) bool {
	majority := func(voters []group.MemberID) bool {
		n := 0
		for _, v := range voters {
			if i := slices.Index(ids, v); i >= 0 && set>>i&1 == 1 {
				n++
			}
		}
		return n > len(voters)/2
	}
	return majority(c.Voters) && (len(c.VotersOutgoing) == 0 || majority(c.VotersOutgoing))
}

// disjointQuorums searches exhaustively for a quorum of a and a quorum of b that do not intersect.
func disjointQuorums(a, b group.Configuration) (qa, qb []group.MemberID, found bool) {
	a, b = witnessesAsVoters(a), witnessesAsVoters(b)
	voters := slices.Concat(a.Voters, a.VotersOutgoing, b.Voters, b.VotersOutgoing)
	slices.Sort(voters)
	voters = slices.Compact(voters)
	all := uint(1)<<len(voters) - 1
	for set := uint(0); set <= all; set++ {
		if isQuorum(a, voters, set) && isQuorum(b, voters, all&^set) {
			return pickSet(voters, set), pickSet(voters, all&^set), true
		}
	}
	return nil, nil, false
}

// witnessesAsVoters returns c as Raft sees it, with the witnesses in the lists of voters.
func witnessesAsVoters(c group.Configuration) group.Configuration {
	if c.Witness != 0 {
		c.Voters = append(slices.Clip(c.Voters), c.Witness)
	}
	if c.WitnessOutgoing != 0 {
		c.VotersOutgoing = append(slices.Clip(c.VotersOutgoing), c.WitnessOutgoing)
	}
	return c
}

func pickSet(ids []group.MemberID, set uint) []group.MemberID {
	out := make([]group.MemberID, 0, bits.OnesCount(set))
	for i, id := range ids {
		if set>>i&1 == 1 {
			out = append(out, id)
		}
	}
	return out
}

func sameConfiguration(a, b group.Configuration) bool {
	same := func(x, y []group.MemberID) bool {
		x, y = slices.Clone(x), slices.Clone(y)
		slices.Sort(x)
		slices.Sort(y)
		return slices.Equal(x, y)
	}
	return same(a.Voters, b.Voters) && same(a.Learners, b.Learners) &&
		same(a.VotersOutgoing, b.VotersOutgoing) &&
		same(a.LearnersNext, b.LearnersNext) && a.AutoLeave == b.AutoLeave &&
		a.Witness == b.Witness && a.WitnessOutgoing == b.WitnessOutgoing
}
