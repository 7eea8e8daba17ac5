package storage

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

var simulatedSeeds = flag.Uint64("seeds", 8, "number of seeds in TestSimulatedCalls")

// simulation runs retried calls against the state of a member, which rises from feature level 1 to
// 3, loses its unflushed data, and is replaced through snapshots. The Raft log is a slice; the
// store's simulator covers how members agree on it. One seed always gives the same run.
type simulation struct {
	*stateKind
	seed   uint64
	random *rand.Rand

	log     []run
	delayed [][]byte // proposals that timed out, and can still reach the log
	// reference applies the log without faults. applied has the commands that it has executed.
	reference Machine
	applied   appendLog
	member    Machine
	fs        *vfs.MemFS
}

// simulatedCall describes a handler. Its operations are numbered from 0.
type simulatedCall struct {
	id         session.Header
	operations int
	// conditional skips operation 0 if it has been applied, reordered shuffles the operations, and
	// timestamped changes their encoding in each proposal.
	conditional, reordered, timestamped, named bool
	// renamed makes each attempt reach a build that names another subset of the operations.
	renamed bool
	// persistent makes the handler continue with the next operation after a failure.
	persistent bool
}

func TestSimulatedCalls(t *testing.T) {
	eachStateKind(t, func(t *testing.T, k *stateKind) {
		for seed := range *simulatedSeeds {
			s := &simulation{stateKind: k, seed: seed, random: rand.New(rand.NewPCG(seed, 0))}
			s.simulate()
		}
	})
}

func (s *simulation) simulate() {
	var err error
	s.reference, err = inMemoryOf(&s.applied)(vfs.NewMem())
	s.must(err)
	s.fs = vfs.NewCrashableMem()
	s.member = s.mustOpen(s.fs)
	defer func() { s.must(errors.Join(s.member.Close(), s.reference.Close())) }()
	s.commit(s.upgradeTo(1))
	s.commit(hoststate.OpenCommand())
	s.delayed = append(s.delayed, s.upgradeTo(2))
	var calls []simulatedCall
	for n := range uint64(40) {
		if n == 10 {
			s.delayed = append(s.delayed, s.upgradeTo(3))
		}
		c := simulatedCall{
			id:         session.Header{Session: 1, Answered: n, Call: n},
			operations: 1 + s.random.IntN(3), timestamped: s.chance(2),
			named: s.chance(4),
		}
		if s.level() >= 2 { // level 1 matches by position
			c.conditional, c.reordered = s.chance(3), s.chance(3)
			if s.chance(4) {
				c.id.Session = 1<<63 | n // an implicit session
				c.id.Answered, c.named = 0, true
			}
		}
		if s.level() >= 3 {
			c.renamed, c.persistent = !c.named && s.chance(2), s.chance(2)
		}
		s.call(c)
		calls = append(calls, c)
	}
	for _, command := range s.delayed {
		s.commit(command)
	}
	for _, c := range calls {
		for operation := range c.operations {
			if times := s.times(c, operation); times > 1 {
				s.t.Fatalf("seed %d: %+v: operation %d was applied %d times", s.seed, c, operation,
					times)
			}
		}
	}
	undisturbed := s.mustOpen(vfs.NewMem())
	defer undisturbed.Close()
	if replay(s.t, undisturbed, s.log); !bytes.Equal(streamOf(s.t, undisturbed),
		streamOf(s.t, s.member)) {
		s.t.Fatalf("seed %d: the faults have changed the state", s.seed)
	}
}

func (s *simulation) chance(oneIn int) bool { return s.random.IntN(oneIn) == 0 }

func (s *simulation) level() uint64 { return s.member.Versions().Level }

func (s *simulation) upgradeTo(level uint64) []byte {
	return hoststate.UpgradeCommand(hoststate.Versions{Level: level}, 1, time.Unix(1, 0))
}

func (c simulatedCall) key(operation int) string {
	return fmt.Sprintf("[%d.%d]=", c.id.Call, operation)
}

func (s *simulation) times(c simulatedCall, operation int) int {
	return bytes.Count(s.applied.text, []byte(c.key(operation)))
}

// call retries a call until it has an outcome, and checks it.
func (s *simulation) call(c simulatedCall) {
	err := replica.ErrUnknown
	for err != nil && !errors.Is(err, session.ErrCommandMismatch) {
		err = s.attempt(c)
	}
	if err != nil && (c.named || !c.conditional && !c.reordered && !c.timestamped && !c.renamed &&
		!c.persistent) {
		s.t.Fatalf("seed %d: %+v is not ambiguous, but failed: %v", s.seed, c, err)
	}
	for operation := range c.operations {
		if err == nil && s.times(c, operation) == 0 {
			s.t.Fatalf("seed %d: %+v: operation %d was acknowledged but not applied", s.seed, c,
				operation)
		}
	}
}

// attempt runs the handler once. The handler itself retries some proposals that fail.
func (s *simulation) attempt(c simulatedCall) error {
	operations := s.random.Perm(c.operations)
	if !c.reordered {
		slices.Sort(operations)
	}
	if c.conditional && s.times(c, 0) > 0 {
		operations = slices.DeleteFunc(operations, func(n int) bool { return n == 0 })
	}
	var failure error
	origin := func(context.Context) (current, first uint64, err error) { return 1, 1, nil }
	ctx, _ := session.WithRequest(s.t.Context(), c.id, origin)
	for _, operation := range operations {
		if c.renamed {
			c.named = s.chance(2)
		}
		err := s.propose(ctx, c, operation)
		// A new timestamp makes a new command, unless the first one certainly had no effect.
		isSame := c.named || !c.timestamped || errors.Is(err, replica.ErrOverloaded) &&
			s.level() >= 2
		if err != nil && isSame && s.chance(2) {
			err = s.propose(ctx, c, operation)
		}
		if failure = errors.Join(failure, err); err != nil && !c.persistent {
			break
		}
	}
	if s.chance(2) {
		return replica.ErrUnknown // the response is lost
	}
	return failure
}

func (s *simulation) propose(ctx context.Context, c simulatedCall, operation int) error {
	command := []byte(c.key(operation) + "v")
	if c.timestamped {
		command = fmt.Append(command, s.random.Uint64())
	}
	p := session.Command{Data: command, Group: 1, Level: s.level()}
	p.Send = func(h session.Header) (*session.Reply, error) {
		r, err := s.send(hoststate.AppendNumbered(nil, h, command))
		return &r, err
	}
	if c.named {
		ctx = session.WithName(ctx, c.key(operation))
	}
	request, _ := session.FromContext(ctx)
	_, err := request.Propose(ctx, p)
	return err
}

// send is Member.replicate on an unreliable network.
func (s *simulation) send(framed []byte) (session.Reply, error) {
	if len(s.delayed) > 0 && s.chance(4) {
		i := s.random.IntN(len(s.delayed))
		s.commit(s.delayed[i])
		s.delayed = slices.Delete(s.delayed, i, i+1)
	}
	switch s.random.IntN(10) {
	case 0:
		return session.Reply{}, replica.ErrOverloaded
	case 1:
		s.delayed = append(s.delayed, framed)
		return session.Reply{}, replica.ErrUnknown
	case 2:
		s.commit(framed)
		return session.Reply{}, replica.ErrUnknown
	}
	r := s.commit(framed)
	return r, r.Err
}

// commit appends a command to the log, and returns the reply of the member after a possible fault.
func (s *simulation) commit(command []byte) session.Reply {
	s.disturb()
	pos := s.reference.Position()
	pos.Index++
	entry := group.Entry{Index: pos.Index, Term: pos.Term, Commands: [][]byte{command}}
	s.log = append(s.log, run{[]group.Entry{entry}, pos})
	var replies [2]session.Reply
	for i, m := range []Machine{s.reference, s.member} {
		entries := []group.Entry{entry}
		entries[0].Local = true
		s.must(m.Apply(entries, pos))
		replies[i] = *entries[0].Results[0].(*session.Reply)
	}
	if want, got := replies[0], replies[1]; got.Part != want.Part ||
		fmt.Sprint(got.Err) != fmt.Sprint(want.Err) {
		s.t.Fatalf("seed %d, index %d: the reply is %+v, want %+v", s.seed, pos.Index, got, want)
	}
	return replies[1]
}

func (s *simulation) disturb() {
	old := s.member
	switch s.random.IntN(100) {
	case 0, 1:
		s.must(old.Flush())
	case 2: // power loss
		s.fs = s.fs.CrashClone(vfs.CrashCloneCfg{})
		s.member = s.mustOpen(s.fs)
		replay(s.t, s.member, s.log)
	case 3: // a new member receives a snapshot
		s.fs = vfs.NewCrashableMem()
		s.member = s.mustOpen(s.fs)
		s.must(s.member.Stage(old.Position(), bytes.NewReader(streamOf(s.t, old))))
		s.must(s.member.Install(old.Position()))
	}
	if old != s.member {
		s.must(old.Close())
	}
}
