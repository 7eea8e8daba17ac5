package sim

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// changeKind is a type of membership change.
type changeKind int

const (
	changeGrow       changeKind = iota // add learners
	changePromote                      // promote learners
	changeRemove                       // remove any member
	changeRemoveLead                   // remove the leader
	changeShrink                       // remove two voters at once
	changeReplace                      // replace a voter with a learner
	changeDemote                       // demote a voter to a learner
	changeReuse                        // try to add a removed ID again
	changeRewrite                      // change nothing but the configuration index
	numChanges
	changeRepair    // remove a wiped member after healing
	changeAlone     // force a new cluster from the last remaining member
	changeWitness   // add, replace or remove the witness
	changeAutopilot // a change that autopilot planned
)

var changeNames = map[changeKind]string{
	changeGrow: "grow", changePromote: "promote", changeRemove: "remove",
	changeRemoveLead: "remove the leader", changeShrink: "shrink",
	changeReplace: "replace", changeDemote: "demote", changeReuse: "reuse",
	changeRewrite: "rewrite", changeRepair: "repair", changeAlone: "alone",
	changeWitness:   "witness",
	changeAutopilot: "autopilot",
}

// String returns the name of the kind.
func (k changeKind) String() string { return changeNames[k] }

// Limits on the membership.
const (
	maxVoters   = 5  // voters in the group
	maxInGroup  = 7  // voters and learners in the group
	maxMachines = 12 // machines in a run
)

// operator requests membership changes sequentially, each from a random member.
type operator struct{ w *world }

func (o *operator) begin() {
	w := o.w
	w.after(drawMean(w.rng, w.profile.changeMean), func() {
		if !w.healing {
			o.act()
		}
	})
}

// act requests one change. Sometimes it requests a second one concurrently; at most one of the two
// can succeed.
func (o *operator) act() {
	w := o.w
	first := o.request(o.begin)
	if first != nil && w.rng.IntN(4) == 0 {
		if second := o.request(nil); second != nil {
			w.counts[ChangesRaced]++
		}
	}
	if first == nil {
		o.begin()
	}
}

// request sends a random change to a random member. It returns nil if the change is not possible or
// the member is not serving.
func (o *operator) request(then func()) *change {
	w := o.w
	m := pick(w.rng, w.active...)
	if l := w.leaderNow(); l != nil && w.rng.IntN(2) == 0 {
		m = l
	}
	if !m.serves() {
		return nil
	}
	pos := m.driver.Position()
	kind := changeKind(w.drawWeighted(w.profile.changeWeights[:]))
	c := &change{kind: kind, at: w.now, baseIndex: pos.ConfigIndex}
	if w.rng.IntN(10) == 0 {
		c.baseIndex = w.olderConfig(pos.ConfigIndex)
	}
	c.If = c.baseIndex
	if !w.fill(c, m, pos) {
		return nil
	}
	c.Context = w.context(c)
	c.done = func(*change) {
		if then != nil {
			then()
		}
	}
	if err := m.checkChange(c); err != nil {
		w.after(0, func() { c.finish(w, refused, err) })
		return c
	}
	m.changes.add(m, c)
	return c
}

// olderConfig returns the index of a random configuration before the one at index, or index if
// there is none.
func (w *world) olderConfig(index group.Index) group.Index {
	i := slices.Index(w.invariants.configs.order, index)
	if i <= 0 {
		return index
	}
	return w.invariants.configs.order[w.rng.IntN(i)]
}

// fill selects the members that c adds and removes. It returns false if there are no candidates, or
// if the change would leave no majority of voters with intact disks.
func (w *world) fill(c *change, m *member, at group.Position) bool {
	config := at.Config
	if config.IsJoint() && w.rng.IntN(4) > 0 {
		return false
	}
	voters, learners := slices.Clone(config.Voters), w.intact(config.Learners)
	w.rng.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	w.rng.Shuffle(len(learners), func(i, j int) {
		learners[i], learners[j] = learners[j], learners[i]
	})
	n := 1 + w.rng.IntN(2)
	switch c.kind {
	case changeGrow:
		c.Learn = w.spares(min(n, maxInGroup-len(config.Members())))
	case changePromote:
		c.Add = learners[:max(0, min(n, len(learners), maxVoters-len(voters)))]
	case changeRemove:
		c.Remove = []group.MemberID{pick(w.rng, config.Members()...)}
	case changeRemoveLead:
		if config.IsVoter(m.leader()) {
			c.Remove = []group.MemberID{m.leader()}
		}
	case changeShrink:
		c.Remove = voters[:min(2, len(voters)-1)]
	case changeReplace:
		if len(learners) > 0 {
			c.Add, c.Remove = learners[:1], voters[:1]
			if lost := slices.IndexFunc(voters, func(id group.MemberID) bool {
				return w.members[id-1].wiped
			}); lost >= 0 {
				c.Remove = voters[lost : lost+1]
			}
		}
	case changeDemote:
		c.Learn = voters[:1]
	case changeReuse:
		// Only the real store rejects the ID, and a scenario may have replaced that store.
		if gone := w.invariants.configs.gone(); len(gone) > 0 && w.profile.realStore {
			c.Learn = []group.MemberID{pick(w.rng, gone...)}
		}
	case changeRewrite:
		return true
	}
	if config.Witness != 0 && len(after(config, c.Reconfiguration).Voters)%2 != 0 &&
		w.rng.IntN(4) > 0 {
		c.RemoveWitness = config.Witness // as the server does
	}
	if n := len(after(config, c.Reconfiguration).Voters); w.profile.witness.enabled &&
		config.Witness == 0 && (n == 2 || n == 4) && n != len(voters) {
		c.AddWitness = w.witnesses.create()
	}
	return len(c.Add)+len(c.Learn)+len(c.Remove) > 0 &&
		w.hasQuorum(after(config, c.Reconfiguration))
}

// after returns the configuration that results once r is fully applied.
func after(now group.Configuration, r group.Reconfiguration) group.Configuration {
	named := slices.Concat(r.Add, r.Learn, r.Remove)
	keep := func(ids []group.MemberID) []group.MemberID {
		return slices.DeleteFunc(slices.Clone(ids), func(id group.MemberID) bool {
			return slices.Contains(named, id)
		})
	}
	if r.AddWitness != 0 || r.RemoveWitness != 0 {
		now.Witness = r.AddWitness
	}
	return group.Configuration{
		Witness:  now.Witness,
		Voters:   append(keep(now.Voters), r.Add...),
		Learners: append(append(keep(now.Learners), keep(now.LearnersNext)...), r.Learn...),
	}
}

// intact returns the members in ids that have not lost their disk or stopped permanently.
func (w *world) intact(ids []group.MemberID) []group.MemberID {
	return slices.DeleteFunc(slices.Clone(ids), func(id group.MemberID) bool {
		return w.members[id-1].wiped || w.members[id-1].gone
	})
}

// hasQuorum reports whether the intact members form a quorum of c without a witness.
func (w *world) hasQuorum(c group.Configuration) bool {
	return c.IsQuorum(w.intact(c.Members())...)
}

// spares returns up to n machines that were never members, and creates new ones if necessary.
func (w *world) spares(n int) (ids []group.MemberID) {
	for _, m := range w.active {
		if len(ids) < n && !m.wiped && !w.invariants.configs.in[m.id] && !w.isPendingAdd(m.id) {
			ids = append(ids, m.id)
		}
	}
	for len(ids) < n && len(w.members) < maxMachines {
		m := w.addMachine(pick(w.rng, 100, 100, 100, 90, 110, 70, 140))
		m.joins = true
		ids = append(ids, m.id)
		w.after(drawMean(w.rng, time.Second), func() {
			if !m.up && m.incarnation == 0 {
				m.start()
			}
		})
	}
	return ids
}

// isPendingAdd reports whether a pending change adds or promotes id.
func (w *world) isPendingAdd(id group.MemberID) bool {
	return slices.ContainsFunc(w.pending(), func(c *change) bool {
		return slices.Contains(c.Learn, id) || slices.Contains(c.Add, id)
	})
}

// pending returns the changes that may still be applied, which excludes those based on an outdated
// configuration.
func (w *world) pending() []*change {
	w.open = slices.DeleteFunc(w.open, func(c *change) bool {
		return c.appliedAt != 0 || c.finished && c.outcome == refused ||
			c.baseIndex < w.invariants.configs.last
	})
	return w.open
}

// checkChange performs the server's checks before proposing c: only one change at a time, and only
// learners that the leader knows to have caught up are promoted (R25).
func (m *member) checkChange(c *change) error {
	if m.driver.Position().Config.IsJoint() {
		return group.ErrReconfiguring
	}
	for _, id := range c.Add {
		if !core.CaughtUp(m.progress(), m.id, id) {
			return errBehind
		}
	}
	return nil
}
