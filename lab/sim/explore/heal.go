package explore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// healTimeouts is the number of election timeouts that a healed group may need to recover.
const healTimeouts = 12

// heal checks that the group recovers if the packets in transit are lost, and no further fault
// occurs. The members tick in turn, and all work is done between two ticks.
func (w world) heal(observe func(choice) bool) error {
	w.network = reliable(w.network)
	do := func(c choice) error {
		err := w.take(c)
		if observe != nil {
			observe(c)
		}
		if err != nil {
			return err
		}
		return w.run(w.all, observe)
	}
	if err := w.run(w.all, observe); err != nil {
		return err
	}
	for range healTimeouts * electionTicks {
		for i := range w.members() {
			if w.hasRecovered() {
				return nil
			}
			id := slot(i + 1)
			for _, c := range append(w.remedies(id), choice{slot: id, input: input{kind: tick}}) {
				if err := do(c); err != nil {
					return err
				}
			}
		}
	}
	return fmt.Errorf("%w: liveness: no recovery within %d election timeouts%s", errViolation,
		healTimeouts, w.summary())
}

// remedies returns what the layers above the Core do for a member in each tick.
func (w *world) remedies(id slot) (out []choice) {
	v := w.states[id]
	for i, peer := range w.members() {
		from := slot(i + 1)
		switch {
		case from == id || peer.corrupt || len(peer.applied) == 0:
		case v.corrupt && v.Role == core.Leader && v.config.IsVoter(peer.ID):
			return []choice{{slot: id, input: input{kind: transfer, peer: from}}}
		case v.corrupt && v.Role != core.Leader:
			out = append(out, choice{slot: from, input: input{kind: offer, peer: id}})
		case v.missing:
			// The driver renews its report whenever the member or a peer advances.
			if peer.Committed >= group.Index(len(w.ledger.committed)) {
				return []choice{{slot: from, input: input{kind: report, peer: id}}}
			}
		}
	}
	return out
}

// hasRecovered reports whether there is a leader whose whole log is applied by every member of its
// configuration, and whether all their requests have completed.
func (w *world) hasRecovered() bool {
	at := slices.IndexFunc(w.members(), func(s *localState) bool {
		return s.Role == core.Leader && s.CommittedInTerm
	})
	if at < 0 {
		return false
	}
	leader := w.members()[at]
	for _, id := range leader.config.Members() {
		s := w.states[id]
		if s.Leader != leader.ID || len(s.applied) != len(leader.log) || s.waiting || s.corrupt {
			return false
		}
	}
	return !leader.config.IsJoint()
}

func (w *world) summary() string {
	var text strings.Builder
	for _, s := range w.members() {
		fmt.Fprintf(&text, "\n\t%s: %s in term %d, committed %d, applied %d, voters %v, terms",
			s.ID, s.Role, s.Term, s.Committed, len(s.applied), s.config.Voters)
		for _, e := range s.log {
			fmt.Fprint(&text, " ", e.term)
		}
	}
	return text.String()
}
