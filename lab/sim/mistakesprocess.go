package sim

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/raft/driver"
	rafthistory "github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// process is one boot of a machine. It runs the production driver, and implements its environment.
// Unlike a member of a world, it finishes all of its work after each event.
type process struct {
	s *site
	*machine
	volume  *volume
	log     *raftlog.Log
	state   statemachine.Machine
	driver  *driver.Member
	loop    *driver.Loop
	writer  *driver.Writer
	applier *driver.Applier

	// connected holds the processes whose handshake this one has accepted.
	connected map[*process]bool
	pending   []pendingWrite
	observed  observations
}

type pendingWrite struct {
	key      string
	proposal driver.Proposal
}

// Timing of a site.
const (
	restartDelay      = 2 * time.Second
	handshakeInterval = 300 * time.Millisecond
	writeInterval     = 400 * time.Millisecond
)

// siteLimits keep the log short, so that members that lag need a snapshot.
var siteLimits = driver.Limits{
	CommandBytes: 1 << 10, BatchCommands: 16, BatchBytes: 1 << 10, QueuedCommands: 100,
	QueuedBytes: 1 << 20, WaitingReads: 10, InboxBytes: 1 << 20, WaitTicks: 30,
	LogKeepBytes: 512, LogFlushBytes: 2048, LogCatchUpBytes: 4096, SegmentBytes: 1024,
}

// start boots a machine. A disk of another member is rejected, as in production.
func (s *site) start(m *machine) {
	if m.wanted = true; m.process != nil {
		return
	}
	p := &process{s: s, machine: m, volume: m.mounted, connected: map[*process]bool{}}
	m.process = p
	if err := p.open(); errors.Is(err, raftlog.ErrForeign) {
		m.wanted = false
		s.halt(m, simdisk.KeepAll)
		return
	} else if err != nil {
		s.fail("member %s failed to start: %w", m.id, err)
		return
	}
	s.oracle.changed()
	p.after(drawTime(s.rng, 0, tickInterval), p.tick)
	p.after(drawTime(s.rng, 0, handshakeInterval), p.dial)
}

func (p *process) open() (err error) {
	s, v := p.s, p.volume
	opts := raftlog.Options{
		FS: v.fs, Dir: logDir, Identity: raftlog.Identity{Cluster: 1, Member: p.id},
		SegmentSizeBytes: siteLimits.SegmentBytes,
	}
	if v.used {
		p.log, err = raftlog.Open(opts)
	} else {
		p.log, err = p.bootstrap(opts)
	}
	if err != nil {
		return err
	}
	if p.state, err = s.driver.Open(v.fs, nil, false, nil); err != nil {
		return err
	}
	cfg := driver.Config{
		ID: p.id, Log: p.log, StateMachine: p.state, Env: p, Observer: p, Witness: p,
		WitnessRecord: v.record, ElectionTicks: electionTicks, HeartbeatTicks: heartbeatTicks,
		Limits: siteLimits, Logger: s.log.With("machine", p.id),
		Now: func() time.Time { return epoch.Add(s.now) },
		SaveHistory: func(encoded []byte) {
			p.after(historySaveDelay, func() { writeHistory(v.fs, encoded) })
		},
		SavedHistory: readHistory(v.fs),
	}
	if v.force {
		v.force = false
		cfg.Alone = &driver.Alone{
			Note: func() error { return nil }, Context: s.driver.Context(nil, s.now.String()),
		}
	}
	if p.driver, err = driver.New(cfg); err != nil {
		return err
	}
	writeHistory(v.fs, p.driver.History().History().Encode())
	p.loop, p.writer, p.applier = p.driver.NewLoop(), p.driver.NewWriter(), p.driver.NewApplier()
	return nil
}

// bootstrap creates the initial state on an empty disk. Every installation has the same member IDs.
func (p *process) bootstrap(opts raftlog.Options) (*raftlog.Log, error) {
	var voters []group.MemberID
	for _, m := range p.s.machines {
		voters = append(voters, m.id)
	}
	if p.s.witness != 0 {
		voters = append(voters, p.s.witness)
	}
	if err := disk.MakeDir(p.volume.fs, statemachine.Dir); err != nil {
		return nil, err
	}
	state, err := p.s.driver.Open(p.volume.fs, voters, true, nil)
	if err != nil {
		return nil, err
	}
	pos := state.Position()
	if err := errors.Join(state.Flush(), state.Close()); err != nil {
		return nil, err
	}
	p.volume.used = true
	return raftlog.Create(opts, raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
}

// stop shuts a machine's process down as replica.Member.Close does.
func (s *site) stop(m *machine) {
	if p := m.process; p != nil {
		writeHistory(p.volume.fs, p.driver.History().History().Encode())
		s.oracle.protectAll(p)
		s.halt(m, simdisk.KeepAll)
	}
}

// halt ends a machine's process abruptly.
func (s *site) halt(m *machine, loss simdisk.Loss) {
	p := m.process
	if p == nil {
		return
	}
	if loss == simdisk.KeepAll {
		s.oracle.protectSettled(p)
	}
	m.process, p.volume.fs = nil, p.volume.fs.Crash(s.rng, loss)
	if p.log != nil {
		_ = p.log.Close()
	}
	if p.state != nil {
		_ = p.state.Close()
	}
	s.oracle.changed()
}

// after schedules a task, and the work that results from it, for as long as p runs.
func (p *process) after(delay time.Duration, task func()) {
	p.s.after(delay, func() {
		if p.machine.process == p {
			task()
			p.work()
		}
	})
}

// work runs the loop, the log writer and the applier until all are idle.
func (p *process) work() {
	for busy := true; busy && p.machine.process == p; {
		_, err := p.loop.RunOnce()
		before := p.driver.Position().Index
		var wrote, applied bool
		if err == nil {
			if wrote, err = p.writer.Write(); wrote && err == nil {
				err = p.writer.Written()
			}
		}
		if p.driver.Position().Index != before {
			p.s.oracle.installed(p)
		}
		if err == nil {
			if applied, err = p.applier.Apply(); applied && err == nil {
				p.applier.Applied()
			}
		}
		p.collect()
		if busy = wrote || applied; err != nil {
			p.failed(err)
		}
	}
}

// failed handles an error that stops the process.
func (p *process) failed(err error) {
	s, m := p.s, p.machine
	s.log.Debug("stopped", "at", s.now, "machine", p.id, "error", err)
	s.oracle.stopped(p, err)
	s.stop(m)
	s.after(restartDelay, func() {
		if m.wanted {
			s.start(m)
		}
	})
}

func (p *process) tick() {
	p.loop.Alarm()
	if err := p.loop.Tick(); err != nil {
		p.failed(err)
		return
	}
	p.s.oracle.observe(p)
	p.after(tickInterval, p.tick)
}

// dial performs the transport's handshake with each peer that has not accepted one.
func (p *process) dial() {
	for _, m := range p.s.machines {
		to := m.process
		if to == nil || to == p {
			continue
		}
		if p.isolated || to.isolated {
			delete(to.connected, p)
		} else if own := p.driver.History().History(); !to.connected[p] &&
			to.driver.History().Compare(p.id, own) == nil {
			to.connected[p] = true
			to.driver.History().Admitted(p.id, own)
		}
	}
	p.after(handshakeInterval, p.dial)
}

// reach returns the process of a peer if this one is connected to it.
func (p *process) reach(id group.MemberID) *process {
	if to := p.s.machines[id-1].process; to != nil && !p.isolated && !to.isolated &&
		to.connected[p] {
		return to
	}
	return nil
}

func (p *process) latency() time.Duration { return drawTime(p.s.rng, 0, 3*time.Millisecond) }

// Send implements driver.Environment.
func (p *process) Send(id group.MemberID, messages []*raftpb.Message) {
	to := p.reach(id)
	if to == nil {
		return
	}
	for i, m := range messages {
		p.s.counts[Messages]++
		p.s.trace.note("message", uint64(p.id)<<32|uint64(id), uint64(m.GetType()), m.GetIndex())
		messages[i] = proto.CloneOf(m)
	}
	to.after(p.latency(), func() { to.driver.Receive(p.id, messages) })
}

// SendSnapshot implements driver.Environment.
func (p *process) SendSnapshot(
	id group.MemberID, m *raftpb.Message, open func() (group.View, error),
) {
	p.after(50*time.Millisecond, func() {
		err := errSnapshotLost
		if to := p.reach(id); to != nil {
			err = p.transfer(to, m, open)
		}
		p.driver.SnapshotSent(id, err)
	})
}

func (p *process) transfer(to *process, m *raftpb.Message, open func() (group.View, error)) error {
	view, err := open()
	if err != nil {
		return err
	}
	defer view.Close()
	var b bytes.Buffer
	if _, err := view.WriteTo(&b); err != nil {
		return err
	}
	p.s.counts[SnapshotsSent]++
	_, err = to.driver.ReceiveSnapshot(p.id, snapshotMessage(m, view.Position()), &b)
	to.work()
	return err
}

// BeginFlush implements driver.Environment.
func (p *process) BeginFlush() {
	p.after(drawTime(p.s.rng, 0, time.Second), func() {
		if again, err := p.driver.FlushState(); err != nil {
			p.failed(err)
		} else if again {
			p.BeginFlush()
		}
	})
}

// Yield implements driver.Environment.
func (*process) Yield() {}

// Stepped implements driver.Observer.
func (p *process) Stepped(now core.Status, fx *core.Effects) { p.s.oracle.stepped(p, now, fx) }

// Applied implements driver.Observer.
func (*process) Applied(core.Outcome) {}

// Call implements driver.WitnessEnvironment.
func (p *process) Call(call core.WitnessCall) {
	p.after(p.latency(), func() {
		s, result := p.s, core.WitnessResult{Call: call}
		switch version := string(s.record.Encode()); {
		case p.isolated:
			result.Err = errStore
		case call.Data == nil:
			result.Data, result.Version = s.record.Encode(), version
		case call.Version != version:
			result.Err = group.ErrWitnessConflict
		default:
			s.record, result.Err = group.DecodeWitnessRecord(call.Data)
		}
		p.driver.WitnessResult(result)
	})
}

// Save implements driver.WitnessEnvironment.
func (p *process) Save(record group.WitnessRecord) { p.volume.record = record }

// write submits a new key at a random machine, and schedules the next write.
func (s *site) write() {
	s.after(drawMean(s.rng, writeInterval), s.write)
	p := pick(s.rng, s.machines...).process
	if p == nil {
		return
	}
	s.writes++
	key := fmt.Sprintf("k%04d", s.writes)
	proposal, err := p.driver.Submit(s.driver.Encode(&history.Operation{
		Kind: history.Put, Key: key, Value: strconv.Itoa(s.writes),
	}))
	if err == nil {
		p.pending = append(p.pending, pendingWrite{key, proposal})
		p.work()
	}
}

// collect reports the writes that have been acknowledged.
func (p *process) collect() {
	waiting := p.pending[:0]
	for _, w := range p.pending {
		if !wait.IsClosed(w.proposal.Done()) {
			waiting = append(waiting, w)
		} else if _, err := w.proposal.Result(); err == nil {
			p.s.oracle.acknowledged(p, w.key)
		}
	}
	p.pending = waiting
}

// conflicts returns the conflicts that the process reports.
func (p *process) conflicts() []rafthistory.Conflict { return p.driver.History().Conflicts() }
