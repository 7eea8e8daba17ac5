package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file simulates the stores of witnesses and the operator who manages them. The protocol is
// the production code in package core.

// witnessProfile holds the parameters of a run with a witness.
type witnessProfile struct {
	enabled     bool
	latencyMax  time.Duration // of a call, there and back
	failPercent int           // share of calls that return an error
	faultEvery  time.Duration // mean time between outages and partitions of the store
	changeEvery time.Duration // mean time between replacements and removals; 0 = never
}

// witnessShare is the number of seeds per seed with a witness.
const witnessShare = 5

// drawWitness turns a share of the runs into those of 2 or 2+2 members with a witness. It uses a
// separate random source, so that the other runs are not affected by it.
func drawWitness(rng *rand.Rand, p *profile, o Options) {
	drawn := rng.IntN(witnessShare) == 0 && o.Members == 0 && o.Scenario == ""
	if !drawn && !o.Witness {
		return
	}
	if o.Members == 0 {
		p.members = pick(rng, 2, 2, 4)
	}
	for len(p.clockPercent) < p.members {
		p.clockPercent = append(p.clockPercent, pick(rng, 100, 100, 90, 110, 70, 140))
	}
	p.witness = witnessProfile{
		enabled:     true,
		latencyMax:  pick[time.Duration](rng, 5, 50, 50, 400, 2000) * time.Millisecond,
		failPercent: pick(rng, 0, 10, 40),
		faultEvery:  pick[time.Duration](rng, 2, 5, 100) * time.Second,
		changeEvery: pick[time.Duration](rng, 0, 0, 2, 8) * time.Second,
	}
	// A witness matters only while half of the members are unreachable.
	p.faults = append(p.faults, faultCrash, faultPartition, faultIsolateLeader)
}

// witnessStore is the store that holds the records of all witnesses of a run.
type witnessStore struct {
	w       *world
	records map[group.MemberID]*storedRecord
	// missing counts the faults that hide all records, as an unmounted directory does.
	missing int
	swaps   int // other than those of health checks
	// held, unless it is nil, collects the releases, which fail but stay in transit.
	held []core.WitnessCall
	// rolledBack is set once a record has been rolled back on purpose.
	rolledBack bool
}

type storedRecord struct {
	group.WitnessRecord
	// engagedIn is the latest term for which the record was ever engaged.
	engagedIn group.Term
	// relied is the last entry that was committed without a quorum of members.
	relied entryID
}

// version identifies the record's contents, like an ETag.
func (r *storedRecord) version() string {
	return strconv.FormatUint(r.Sequence, 10) + "/" + r.Member.String()
}

// storeEndpoint stands for the store in a link of the network.
const storeEndpoint group.MemberID = 0

var errStore = errors.New("the witness store failed")

func (s *witnessStore) begin(w *world) {
	s.w, s.records = w, map[group.MemberID]*storedRecord{}
	if w.profile.witness.enabled {
		w.counts[WitnessRuns]++
		s.scheduleFault()
		s.manage()
	}
}

// scheduleFault makes the records disappear, or cuts off one member or all of them, for a while.
func (s *witnessStore) scheduleFault() {
	w := s.w
	w.after(drawMean(w.rng, w.profile.witness.faultEvery), func() {
		if w.healing {
			return
		}
		duration := drawMean(w.rng, repairMean)
		switch w.rng.IntN(4) {
		case 0:
			s.missing++
			w.after(duration, func() { s.missing = max(0, s.missing-1) })
		case 1:
			for _, m := range w.active {
				w.net.cut([]link{{m.id, storeEndpoint}}, duration)
			}
		default:
			w.net.cut([]link{{pick(w.rng, w.active...).id, storeEndpoint}}, duration)
		}
		s.scheduleFault()
	})
}

// manage adds a witness whenever the group lacks one, and sometimes replaces or removes it.
func (s *witnessStore) manage() {
	const interval = 300 * time.Millisecond
	w := s.w
	w.after(drawMean(w.rng, interval), func() {
		if w.healing {
			return
		}
		defer s.manage()
		m := pick(w.rng, w.active...)
		if !m.serves() {
			return
		}
		pos, every := m.driver.Position(), w.profile.witness.changeEvery
		c := &change{kind: changeWitness, at: w.now, baseIndex: pos.ConfigIndex}
		c.If, c.RemoveWitness, c.Context = c.baseIndex, pos.Config.Witness, w.context(c)
		if len(pos.Config.Voters) < 2 ||
			c.RemoveWitness != 0 && (every == 0 || drawTime(w.rng, 0, every) > interval) {
			return
		}
		if c.RemoveWitness == 0 || w.rng.IntN(3) > 0 {
			c.AddWitness = s.create()
		}
		if w.hasQuorum(after(pos.Config, c.Reconfiguration)) {
			m.changes.add(m, c)
		}
	})
}

// create creates the record of a new witness.
func (s *witnessStore) create() group.MemberID {
	id := group.WitnessID(uint32(len(s.records)))
	s.records[id] = &storedRecord{WitnessRecord: group.WitnessRecord{Witness: id, Sequence: 1}}
	return id
}

// witnessEnvironment implements driver.WitnessEnvironment.
type witnessEnvironment struct{ *member }

// Call implements driver.WitnessEnvironment. A call that fails may have no effect, take effect
// before it returns, or take effect long afterward, even if its sender has crashed by then.
func (m witnessEnvironment) Call(call core.WitnessCall) {
	w, incarnation := m.w, m.incarnation
	p := &w.profile.witness
	if m.captured != nil || w.net.isCut(m.id, storeEndpoint) {
		return
	}
	latency := func() time.Duration { return drawTime(w.rng, p.latencyMax/4, p.latencyMax/2) }
	respond := func(result core.WitnessResult) {
		if m.incarnation == incarnation && !w.net.isCut(m.id, storeEndpoint) {
			m.after(latency(), func() { m.driver.WitnessResult(result) })
		}
	}
	w.after(latency(), func() {
		if w.witnesses.holds(call) {
			respond(core.WitnessResult{Call: call, Err: errStore})
			return
		}
		if !w.net.chance(p.failPercent) {
			respond(w.witnesses.execute(call))
			return
		}
		if call.Data != nil {
			w.counts[WitnessWritesUnknown]++
		}
		if w.rng.IntN(3) > 0 {
			w.after(pick(w.rng, 0, drawTime(w.rng, 0, 5*time.Second)), func() {
				w.witnesses.execute(call)
			})
		}
		respond(core.WitnessResult{Call: call, Err: errStore})
	})
}

// Save implements driver.WitnessEnvironment.
func (m witnessEnvironment) Save(record group.WitnessRecord) {
	if record.Invalid && !m.w.witnesses.rolledBack {
		m.w.fail("member %s reports that witness %s was rolled back", m.id, record.Witness)
	}
	if m.w.rng.IntN(10) > 0 {
		m.witnessRecord = record
	}
}

// holds keeps call in transit if it is a release and those are held, and reports whether it did.
func (s *witnessStore) holds(call core.WitnessCall) bool {
	if s.held == nil || call.Data == nil {
		return false
	}
	if record, _ := group.DecodeWitnessRecord(call.Data); record.Engaged ||
		s.records[call.Witness].isCheck(record) {
		return false
	}
	s.held = append(s.held, call)
	return true
}

// isCheck reports whether next is the write of a health check.
func (r *storedRecord) isCheck(next group.WitnessRecord) bool {
	next.Sequence = r.Sequence
	return next.MarksCommit() || next == r.WitnessRecord
}

// execute performs a member's call atomically.
func (s *witnessStore) execute(call core.WitnessCall) core.WitnessResult {
	w, r := s.w, s.records[call.Witness]
	result := core.WitnessResult{Call: call}
	switch {
	case s.missing > 0:
		result.Err = group.ErrWitnessMissing
	case call.Data == nil:
		result.Data, result.Version = r.Encode(), r.version()
	case call.Version != r.version():
		w.counts[WitnessConflicts]++
		result.Err = group.ErrWitnessConflict
	default:
		s.write(r, call.Data)
	}
	return result
}

func (s *witnessStore) write(r *storedRecord, data []byte) {
	w := s.w
	next, err := group.DecodeWitnessRecord(data)
	if err != nil {
		w.fail("a member wrote an invalid record: %w", err)
		return
	}
	w.trace.note("witness", uint64(next.Member), uint64(next.Term), next.Sequence)
	w.log.Debug("witness", "record", next)
	isCheck := r.isCheck(next)
	if !isCheck {
		s.swaps++
	}
	if next.MarksCommit() && uint64(next.LogIndex) > w.invariants.lastCommitted {
		w.fail("the witness record %+v marks an entry that is not committed", next)
	}
	switch r.WitnessRecord = next; {
	case next.Invalid:
		return
	case isCheck:
	case !next.Engaged:
		w.counts[WitnessReleases]++
	case next.LogTerm < next.Term:
		w.counts[WitnessVotes]++
	default:
		w.counts[WitnessEngagements]++
	}
	if next.Engaged {
		r.engagedIn = max(r.engagedIn, next.Term)
	}
	if !r.protects(r.relied) {
		w.fail("the witness record %+v no longer protects entry %d of term %d, which was "+
			"committed with the witness", next, r.relied.index, r.relied.term)
	}
}

// protects reports whether the record denies its vote to a log that lacks entry e.
func (r *storedRecord) protects(e entryID) bool {
	return uint64(r.Term) > e.term ||
		uint64(r.Term) == e.term && (r.Engaged || uint64(r.LogIndex) >= e.index)
}

// withWitnesses returns holders and the witnesses that may have been counted for an entry of term.
func (s *witnessStore) withWitnesses(
	config group.Configuration, holders []group.MemberID, term group.Term,
) []group.MemberID {
	for _, id := range config.Witnesses() {
		if s.records[id].engagedIn >= term {
			holders = append(slices.Clip(holders), id)
		}
	}
	return holders
}

// checkCommit checks the new commit index of leader m. If no quorum of members has the entry, the
// leader must have synced it (R46), and the record must protect it (R47).
func (s *witnessStore) checkCommit(m *member, now core.Status) {
	l := &s.w.invariants
	e := entryID{uint64(now.Committed), uint64(now.Term)}
	holders := l.holders[e]
	if e.index <= l.lastCommitted || s.rolledBack {
		return
	}
	var latest []group.Configuration // the leader's may be one change behind
	for _, at := range l.configs.order[max(0, len(l.configs.order)-2):] {
		if latest = append(latest, l.configs.at[at]); l.configs.at[at].IsQuorum(holders...) {
			return
		}
	}
	if !slices.Contains(holders, m.id) {
		s.w.fail("leader %s commits entry %d with the witness before it has synced the entry",
			m.id, e.index)
		return
	}
	s.w.counts[WitnessCommits]++
	for _, config := range latest {
		protecting := slices.DeleteFunc(config.Witnesses(), func(id group.MemberID) bool {
			return !s.records[id].protects(e)
		})
		if config.IsQuorum(slices.Concat(holders, protecting)...) {
			if len(protecting) == 1 && sameConfiguration(latest[0], latest[len(latest)-1]) {
				s.records[protecting[0]].relied = e
			}
			return
		}
	}
	s.w.fail("leader %s commits entry %d of term %d, which only members %v have written, "+
		"although the witness is not engaged", m.id, e.index, e.term, holders)
}

// checkLeader checks that m, which was just elected, has not missed a committed entry (R48).
func (s *witnessStore) checkLeader(m *member, term group.Term) {
	l := &s.w.invariants
	for other := range l.leaders {
		if other > term {
			return // a stale leader, which cannot commit
		}
	}
	if last, err := m.log.LastIndex(); err == nil && last < l.lastCommitted {
		s.w.fail("member %s leads term %d with a log that ends at entry %d, but entry %d is "+
			"committed", m.id, term, last, l.lastCommitted)
	}
}
