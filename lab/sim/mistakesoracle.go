package sim

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// oracle checks a site. It judges by the keys on each disk, never by the members' histories:
//
//  1. Nothing overwrites an entry that a disk is known to have committed.
//  2. No state mixes the writes of two histories, and an acknowledged write is in the state.
//  3. No member is elected that lacks what a reachable member has committed, unless its log has
//     forked from that member's in an earlier election. Rules 1 and 5 then cover the conflict.
//  4. Autopilot would replace only data that the leader has.
//  5. In the end, either a conflict is reported, or a quorum serves every member's keys.
//  6. Machine images of one history that boot within a few seconds do not conflict.
//
// A disk is known to have committed an entry once its process has had commitSaveTime to record
// that. docs/concepts/guarantees.md lists this exception.
type oracle struct {
	s *site
	// before maps each key to the one that precedes it in its history.
	before map[string]string
	// changedAt is the time of the last start, stop or change of the network.
	changedAt time.Duration
	// images is set if the steps are those of drawImages.
	images bool
	// The mistakes so far.
	diskChanged, forced, witnessChanged bool
	lastAcknowledged                    time.Duration
}

const (
	commitSaveTime = 3 * tickInterval
	// connectTime is the time within which running members have completed their handshakes.
	connectTime = handshakeInterval + 2*tickInterval
)

// holdings is a prefix of a history: the index of its last entry, and its keys in order.
type holdings struct {
	index group.Index
	keys  []string
}

// observations is what a process has applied.
type observations struct {
	// now is as of the last tick, and settled as of commitSaveTime without a change before that.
	now, settled holdings
	since        time.Duration // when now last changed
	// atChange is the applied index at the time of oracle.changedAt.
	atChange group.Index
	leading  group.Term
}

func (o *oracle) note(kind mistakeKind) {
	o.witnessChanged = o.witnessChanged || kind == mistakeRevertWitness
	o.diskChanged = o.diskChanged || kind != mistakeRevertWitness
	o.forced = o.forced || kind == mistakeForce
}

func (o *oracle) running() (all []*process) {
	for _, m := range o.s.machines {
		if p := m.process; p != nil && p.driver != nil {
			all = append(all, p)
		}
	}
	return all
}

func (o *oracle) changed() {
	o.changedAt = o.s.now
	for _, p := range o.running() {
		p.observed.atChange = o.held(p).index
	}
}

// keys returns the keys in a process's state, in the order in which they were written.
func (o *oracle) keys(p *process) (keys []string) {
	kvs, err := p.state.Read("k", "l")
	if err != nil {
		o.s.fail("failed to read the state of member %s: %w", p.id, err)
	}
	slices.SortFunc(kvs, func(a, b history.KV) int {
		return cmp.Compare(a.ModRevision, b.ModRevision)
	})
	for _, kv := range kvs {
		keys = append(keys, kv.Key)
	}
	return keys
}

// observe records what a process has applied.
func (o *oracle) observe(p *process) {
	seen := &p.observed
	if index := p.driver.Position().Index; index != seen.now.index {
		seen.now, seen.since = holdings{index, o.keys(p)}, o.s.now
	} else if o.s.now-seen.since >= commitSaveTime {
		seen.settled = seen.now
	}
}

// held returns the longest prefix that a running process knows to be committed.
func (o *oracle) held(p *process) holdings { return longer(p.volume.protect, p.observed.now) }

func longer(a, b holdings) holdings {
	if b.index > a.index {
		return b
	}
	return a
}

func (o *oracle) protectSettled(p *process) {
	p.volume.protect = longer(p.volume.protect, p.observed.settled)
}

func (o *oracle) protectAll(p *process) { p.volume.protect = o.held(p) }

func (o *oracle) stepped(p *process, now core.Status, fx *core.Effects) {
	o.s.counts[Steps]++
	for _, a := range fx.Appends {
		if e := a.Entries(); len(e) > 0 && group.Index(e[0].GetIndex()) <= o.held(p).index {
			o.s.fail("member %s overwrites entry %d, although it has committed entry %d", p.id,
				e[0].GetIndex(), o.held(p).index)
		}
	}
	if now.Role == core.Leader && p.observed.leading != now.Term {
		p.observed.leading = now.Term
		o.elected(p)
	}
}

func (o *oracle) installed(p *process) {
	o.s.counts[SnapshotsInstalled]++
	if key := firstMissing(o.held(p).keys, o.keys(p)); key != "" {
		o.s.fail("member %s installed a snapshot that lacks its key %s", p.id, key)
	}
}

// firstMissing returns the first key of want that have lacks at the same position, or "".
func firstMissing(want, have []string) string {
	for i, key := range want {
		if i >= len(have) || have[i] != key {
			return key
		}
	}
	return ""
}

func (o *oracle) elected(leader *process) {
	o.s.counts[Elections]++
	if o.s.now-o.changedAt < connectTime || o.forced || o.anyConflict() {
		return
	}
	last, term := leader.lastEntry()
	for _, p := range o.running() {
		_, own := p.lastEntry()
		if !p.isolated && p.observed.atChange > group.Index(last) && term <= own {
			o.s.fail("member %s was elected with %d entries, although it could reach member %s, "+
				"which has committed %d", leader.id, last, p.id, p.observed.atChange)
		}
	}
}

func (p *process) lastEntry() (index, term uint64) {
	index, _ = p.log.LastIndex()
	term, _ = p.log.Term(index)
	return index, term
}

func (o *oracle) acknowledged(p *process, key string) {
	o.s.counts[Writes]++
	o.lastAcknowledged = o.s.now
	if kvs, _ := p.state.Read(key, ""); len(kvs) == 0 {
		o.s.fail("member %s acknowledged the write of %s, but did not apply it", p.id, key)
	}
}

// stopped checks that a process has a reason to stop: its disk is behind what its leader remembers.
func (o *oracle) stopped(p *process, err error) {
	o.s.counts[WipedRefused]++
	crashed := strings.Contains(err.Error(), "runtime error") // a recovered panic
	if !o.diskChanged || !errors.Is(err, core.ErrBroken) || crashed {
		o.s.fail("member %s stopped unexpectedly: %w", p.id, err)
	}
}

func (o *oracle) anyConflict() bool {
	return slices.ContainsFunc(o.running(), func(p *process) bool { return len(p.conflicts()) > 0 })
}

// checkStates runs after every step.
func (o *oracle) checkStates() {
	if !o.diskChanged && !o.witnessChanged && o.anyConflict() {
		o.s.fail("a conflict is reported, although no disk was changed")
	}
	for _, p := range o.running() {
		previous := ""
		for _, key := range o.keys(p) {
			if was, known := o.before[key]; known && was != previous {
				o.s.fail("member %s mixes two histories: it has %s after %q, but another had it "+
					"after %q", p.id, key, previous, was)
			}
			o.before[key], previous = previous, key
		}
		for _, other := range o.running() {
			o.checkReplacement(p, other)
		}
	}
}

// checkReplacement checks autopilot's decision, as if p were waiting to be replaced by a cluster
// with the history of other.
func (o *oracle) checkReplacement(p, other *process) {
	own, cluster := p.driver.History().History(), other.driver.History().History()
	if (bootstrap.Holdings{History: &own, Intact: true}).Check(&cluster) != nil {
		return
	}
	// Entries that other has not applied are compared once it has.
	have, held := o.keys(other), o.held(p)
	last, _ := other.log.LastIndex()
	if other.driver.Position().Index < held.index && group.Index(last) >= held.index {
		return
	}
	if key := firstMissing(held.keys, have); key != "" {
		o.s.fail("autopilot would replace member %s by the data of member %s, which lacks %s",
			p.id, other.id, key)
	}
}

// checkOutcome runs once everything has been started and connected for settleTime.
func (o *oracle) checkOutcome() {
	s, running := o.s, o.running()
	if o.anyConflict() {
		if s.counts[Conflicts]++; o.images {
			s.fail("members that were restored from images of one history are in conflict")
		}
		return
	}
	if o.forced {
		return // the forced member has its own cluster
	}
	for _, leader := range running {
		if leader.driver.Leadership().Role != core.Leader {
			continue
		}
		for _, p := range running {
			if key := firstMissing(o.held(p).keys, o.keys(leader)); key != "" {
				s.fail("no conflict is reported, although leader %s lacks the key %s of member %s",
					leader.id, key, p.id)
			}
		}
	}
	// A witness rightly denies its vote after some mistakes.
	blocked := s.witness != 0 && (o.diskChanged || o.witnessChanged)
	if len(running) == len(s.machines) && !blocked && s.now-o.lastAcknowledged > settleTime/2 {
		s.fail("no progress: all members are running without a conflict, but acknowledge nothing")
	}
}
