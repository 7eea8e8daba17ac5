package explore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// electionTicks is the shortest election timeout at which half a timeout exceeds a heartbeat
// interval, as the failover and the witness expect.
const electionTicks = 4

var witnessID = group.WitnessID(1)

// setup describes a group before its first election.
type setup struct {
	// members is the number of processes. Those that are not in config start without a state.
	members int
	config  group.Configuration
	// changes are the configuration changes that members can propose, in order.
	changes []group.Reconfiguration
	// singleEntries limits each append message and each apply to one entry. Members then stop at
	// every index, as they do if entries are large.
	singleEntries bool
	// forgetsCommit makes a restart discard the stored commit index, as the driver does with one
	// that an old release may have written.
	forgetsCommit bool
}

// member is one process: the real Core, LogWriter and Applier, and the work that they have pending.
// It takes the place of package driver, whose queues and timers only choose an order.
type member struct {
	id    slot
	setup *setup
	log   *storedLog
	state *stateMachine

	// A crash resets the remaining fields.
	volatile
}

type volatile struct {
	core    *core.Core
	writer  *core.LogWriter
	applier *core.Applier

	// raftLog is the log as Raft has it, including the compacted and the unwritten entries.
	raftLog []entry
	appends []core.Append
	applies []core.Apply
	// written and applied are results that the Core has yet to receive; see lag. unsent holds the
	// messages that wait for written.
	written *core.LogWritten
	unsent  []*raftpb.Message
	applied *core.Applied
	// held are the events for the next Core.Step; see batch.
	held []core.Event

	proposals, reads byte
	// missing is set while the Core has a core.KnownCommitted entry that the log lacked.
	missing bool
}

// output is what a step of a process shows to the rest of the group.
type output struct {
	packets []*packet
	reads   []core.ReadIndex
}

func newMember(id slot, s *setup) (*member, error) {
	m := &member{id: id, setup: s, log: &storedLog{}}
	m.state = &stateMachine{log: m.log}
	if s.config.Contains(group.MemberID(id)) {
		m.log.floor = point{term: 1, index: 1}
		m.state.replace(state{
			position: group.Position{Index: 1, Term: 1, ConfigIndex: 1, Config: s.config},
			applied:  []entry{{term: 1}},
		})
	}
	return m, m.boot()
}

// boot starts the member from its disk.
func (m *member) boot() (err error) {
	m.volatile = volatile{}
	m.log.boot++
	if m.setup.forgetsCommit {
		m.log.commit = 0
	}
	m.state.current = m.state.durable
	m.applier, err = core.NewApplier(group.MemberID(m.id), m.log, m.state)
	if err != nil {
		return err
	}
	m.writer = core.NewLogWriter(m.log, m.applier)
	m.raftLog = slices.Clone(m.state.current.applied[:m.log.floor.index])
	for _, e := range m.log.entries {
		m.raftLog = append(m.raftLog, entryOf(e))
	}
	var limits core.Limits
	if m.setup.singleEntries {
		limits = core.Limits{AppendBytes: 1, ApplyBytes: 1}
	}
	m.core, err = core.New(core.Config{
		ID: group.MemberID(m.id), Log: m.log,
		Position: m.applier.Position(), CurrentPosition: m.applier.Position,
		Committed:     group.Index(m.log.commit),
		ElectionTicks: electionTicks, HeartbeatTicks: 1,
		Pipelining: func() bool { return true }, ConcurrentReads: true,
		Limits: limits, Logger: slog.New(slog.DiscardHandler),
	})
	return err
}

func (m *member) restart(out *output) error {
	if err := m.boot(); err != nil {
		return err
	}
	if m.state.corrupt {
		return m.stepCore(out, core.Suspend{})
	}
	return m.stepCore(out)
}

func (m *member) step(in input, out *output) error {
	switch in.kind {
	case timer:
		return m.tickUntilOutput(out)
	case silence:
		return m.tickInSilence(out)
	case crash:
		return m.restart(out)
	case tear:
		if err := m.tearWrite(int(in.n)); err != nil {
			return err
		}
		return m.restart(out)
	case flush:
		return m.applier.Flush()
	case compact:
		m.log.compact(m.core.Status().Applied)
		return m.applier.Flush()
	case offer, report, backfill:
		return m.sendUnrequested(in, out)
	}
	events, err := m.eventsOf(in, out)
	if err != nil || in.variation == lag {
		return err
	}
	if in.variation == batch {
		m.held = append(m.held, events...)
		return nil
	}
	return m.stepCore(out, events...)
}

// eventsOf does the part of a step that precedes Core.Step, and returns the events for it.
func (m *member) eventsOf(in input, out *output) ([]core.Event, error) {
	var event core.Event
	switch in.kind {
	case deliver:
		return m.receive(in.packet, out)
	case write:
		return m.write(in.variation == lag, out)
	case apply:
		return m.apply(in.variation == lag)
	case resume:
		return nil, nil
	case tick:
		event = core.Tick{}
	case propose:
		m.proposals++
		c := command{byte(m.id), byte(m.log.boot), m.proposals}
		event = core.Propose{Commands: [][]byte{c.encode()}}
	case read:
		m.reads++
		event = core.Read{ID: uint64(m.reads)}
	case reconfigure:
		change := m.setup.changes[in.n]
		change.If = m.applier.Position().ConfigIndex
		event = core.Reconfigure{Change: change}
	case transfer:
		event = core.TransferLeadership{To: group.MemberID(in.peer)}
	case leaderDown:
		event = core.PeerDown{Member: m.core.Status().Leader}
	case corrupt:
		m.state.corrupt = true
		event = core.Suspend{}
	default:
		panic(fmt.Sprint("a member has no step ", in.kind))
	}
	return []core.Event{event}, nil
}

// stepCore passes the held events and events to the Core, and queues the effects.
func (m *member) stepCore(out *output, events ...core.Event) error {
	events = slices.Concat(m.held, events)
	m.held = nil
	fx, err := m.core.Step(events...)
	if err != nil {
		return err
	}
	if err := m.send(out, fx.Messages); err != nil {
		return err
	}
	for _, call := range fx.WitnessCalls {
		out.packets = append(out.packets,
			&packet{from: m.id, to: witnessSlot, call: &call, boot: m.log.boot})
	}
	out.reads = append(out.reads, fx.Reads...)
	for _, a := range fx.Appends {
		if a.Snapshot() != 0 {
			m.raftLog = slices.Clone(m.state.staged.applied)
		}
		for _, e := range a.Entries() {
			m.raftLog = append(m.raftLog[:e.GetIndex()-1], entryOf(e))
		}
	}
	m.appends = append(m.appends, fx.Appends...)
	m.applies = append(m.applies, fx.Applies...)
	// As in the driver, an append that needs no write completes as soon as it is the oldest.
	if m.written == nil && len(m.appends) > 0 && m.writer.WritesNothing(m.appends[0]) {
		events, err := m.write(false, out)
		if err != nil {
			return err
		}
		return m.stepCore(out, events...)
	}
	return nil
}

func (m *member) send(out *output, messages []*raftpb.Message) error {
	for _, message := range messages {
		if err := checkVoteIsDurable(message, m.log); err != nil {
			return err
		}
		p := &packet{from: m.id, to: slot(message.GetTo()), message: message}
		if p.isSnapshot() {
			p.state = new(m.state.current)
		}
		out.packets = append(out.packets, p)
	}
	return nil
}

// write completes the oldest append, unless its result is waiting already.
func (m *member) write(lags bool, out *output) ([]core.Event, error) {
	if m.written == nil {
		written, remote, err := m.writer.Write(m.appends[:1])
		if err != nil {
			return nil, err
		}
		m.written, m.unsent = &written, remote
	}
	if lags {
		return nil, nil
	}
	event := *m.written
	err := m.send(out, m.unsent)
	m.appends, m.written, m.unsent = m.appends[1:], nil, nil
	return []core.Event{event}, err
}

// apply is like write for the oldest committed entries.
func (m *member) apply(lags bool) ([]core.Event, error) {
	if m.applied == nil {
		outcome, err := m.applier.Apply(m.applies[:1])
		if err != nil {
			return nil, err
		}
		if err := checkResults(outcome, m.id, m.log.boot); err != nil {
			return nil, err
		}
		m.applied = &outcome.Applied
	}
	if lags {
		return nil, nil
	}
	event := *m.applied
	m.applies, m.applied = m.applies[1:], nil
	return []core.Event{event}, nil
}

// tearWrite stores a prefix of the oldest append: the term and the vote, a snapshot's record, and n
// entries. A snapshot is not installed.
func (m *member) tearWrite(n int) error {
	writer := core.NewLogWriter(tornLog{m.log, n}, m.applier)
	if _, _, err := writer.Write(m.appends[:1]); !errors.Is(err, errPowerLoss) {
		return fmt.Errorf("the write was not interrupted: %w", err)
	}
	return nil
}

func (m *member) tickUntilOutput(out *output) error {
	for range 2 * electionTicks {
		if err := m.stepCore(out, core.Tick{}); err != nil || len(out.packets) > 0 {
			return err
		}
	}
	return nil
}

// tickInSilence ticks for long enough that a leader steps down, and that any member announces its
// committed entries. Of the packets that repeat, only the last is sent.
func (m *member) tickInSilence(out *output) error {
	for range 4 * electionTicks {
		if err := m.stepCore(out, core.Tick{}); err != nil {
			return err
		}
	}
	all := out.packets
	out.packets = nil
	for i, p := range all {
		repeated := slices.ContainsFunc(all[i+1:], func(q *packet) bool {
			return q.to == p.to && q.message.GetType() == p.message.GetType() &&
				q.message.GetIndex() == p.message.GetIndex()
		})
		if !repeated {
			out.packets = append(out.packets, p)
		}
	}
	return nil
}

// view returns what the choices and the invariants need to know about the member.
func (m *member) view() *view {
	v := &view{
		Status:     m.core.Status(),
		boot:       m.log.boot,
		log:        slices.Clone(m.raftLog),
		storedLast: m.log.last(),
		floor:      m.log.floor.index,
		applied:    m.state.current.applied,
		config:     m.state.current.position.Config,
		corrupt:    m.state.corrupt,
		missing:    m.missing,
		holding:    len(m.held) > 0,
		installing: slices.ContainsFunc(m.appends, func(a core.Append) bool {
			return a.Snapshot() != 0
		}),
		writing:    len(m.appends) > 0,
		applying:   m.applied != nil || (len(m.applies) > 0 && !m.state.corrupt),
		writeLags:  m.written != nil,
		applyLags:  m.applied != nil,
		unflushed:  m.state.DurableIndex() < m.state.current.position.Index,
		canPropose: m.core.CanPropose(),
		waiting: m.core.InflightBatches() > 0 || m.core.InflightReads() > 0 ||
			!m.core.CanReconfigure(),
		changing: !m.core.CanReconfigure(),
		reads:    m.reads,
	}
	if v.writing && !v.writeLags && !m.writer.WritesNothing(m.appends[0]) {
		v.tears = cmp.Or(len(m.appends[0].Entries()), 1)
	}
	return v
}
