package host

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/host/hostpb"
)

// Limits on sessions. They must be the same on all members, because sessions are evicted
// deterministically by the state machine and never by a timer.
const (
	// MaxSessions is the number of sessions kept. Opening another evicts the least recently used
	// one. As many idempotency keys are kept in addition, with their own MaxKeptBytes.
	MaxSessions = 1 << 16
	// MaxKeptBytes limits the total size of the results that are cached for retries. Above it, the
	// least recently used sessions are evicted.
	MaxKeptBytes = 64 << 20
	// MaxOpenCalls limits the cached results of one session. A result is cached until the client
	// acknowledges it.
	MaxOpenCalls = 4096
)

// These errors mean that this attempt of a numbered command was not applied.
var (
	// ErrSessionExpired is returned if the session was evicted. A first attempt had no effect. For
	// a retry, an earlier attempt may have been applied.
	ErrSessionExpired = errors.New(hostpb.ExpiredText)
	// ErrAnswered is returned for a call whose result the client has already acknowledged.
	ErrAnswered = errors.New(hostpb.AnsweredText)
	// ErrTooManyCalls is returned if the session has MaxOpenCalls cached results.
	ErrTooManyCalls = errors.New("too many unacknowledged calls in this session")
)

// commandID identifies a command within a session.
type commandID struct {
	session uint64
	// answered acknowledges the results of all calls with a lower number.
	answered uint64
	step
}

// step identifies one command of a call. Most calls have only one. See parts.go for part.
type step struct{ call, part uint64 }

func (n commandID) append(b []byte) []byte {
	for _, v := range []uint64{n.session, n.answered, n.call, n.part} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// appendNumbered appends the kind and the prefix of a command that is applied exactly once.
func appendNumbered(b []byte, id commandID, examined partCounts) []byte {
	if examined == anyParts {
		return id.append(append(b, kindNumbered))
	}
	b = binary.AppendUvarint(append(b, kindConditional), examined.unnamed)
	return id.append(binary.AppendUvarint(b, examined.named))
}

var errBadNumber = errors.New("malformed session number in command")

// decodeNumbered decodes what appendNumbered has written after the kind.
func decodeNumbered(kind byte, b []byte) (n commandID, c partCounts, rest []byte, err error) {
	fields := []*uint64{&c.unnamed, &c.named, &n.session, &n.answered, &n.call, &n.part}
	if kind == kindNumbered {
		c, fields = anyParts, fields[2:]
	}
	for _, v := range fields {
		got, size := binary.Uvarint(b)
		if size <= 0 {
			return n, c, nil, errBadNumber
		}
		*v, b = got, b[size:]
	}
	return n, c, b, nil
}

// sessions is the replicated session table. Only applied commands modify it.
//
// Its records are as follows. Numbers in keys are 8-byte big-endian.
//
//	n                           the last session ID
//	s | session                 used, answered
//	r | session | call | part   the cached result
type sessions struct {
	byID map[uint64]*session
	// byUse lists the sessions, least recently used first.
	byUse *list.List
	last  uint64 // last session ID issued
	clock uint64 // logical clock, incremented on each use
	// bytes is the total size of the cached results at feature level 0 and at later levels, which
	// calculate the size of a result differently.
	bytes [2]int
}

type session struct {
	id       uint64
	used     uint64
	answered uint64
	kept     map[uint64][]part // cached results by call
	results  int               // number of results in kept
	element  *list.Element
}

// part is the cached result of one command of a call.
type part struct {
	number uint64
	reply
}

func newSessions() sessions {
	return sessions{byID: make(map[uint64]*session), byUse: list.New()}
}

// open creates a session, evicting another if there are too many.
func (s *sessions) open(changed recorder) uint64 {
	s.last++
	if changed != nil {
		changed.set(lastKey, binary.AppendUvarint(nil, s.last))
	}
	s.ensure(s.last, changed)
	return s.last
}

// ensure creates the session with the given ID unless it exists, evicting another if there are too
// many.
func (s *sessions) ensure(id uint64, changed recorder) {
	if s.byID[id] != nil {
		return
	}
	n := &session{id: id, kept: make(map[uint64][]part)}
	n.element = s.byUse.PushBack(n)
	s.byID[n.id] = n
	s.use(n, changed)
	for len(s.byID) > MaxSessions {
		s.evict(s.byUse.Front().Value.(*session), changed)
	}
}

func (s *sessions) use(n *session, changed recorder) {
	s.clock++
	n.used = s.clock
	s.byUse.MoveToBack(n.element)
	if changed != nil {
		changed.set(sessionKey(n.id), n.head())
	}
}

func (n *session) head() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, n.used), n.answered)
}

func (s *sessions) evict(n *session, changed recorder) {
	for call := range n.kept {
		s.forget(n, call, changed)
	}
	s.byUse.Remove(n.element)
	delete(s.byID, n.id)
	if changed != nil {
		changed.remove(sessionKey(n.id))
	}
}

// forget drops the cached results of a call.
func (s *sessions) forget(n *session, call uint64, changed recorder) {
	for _, p := range n.kept[call] {
		s.count(p.reply, -1)
		n.results--
		if changed != nil {
			changed.remove(resultKey(n.id, step{call, p.number}))
		}
	}
	delete(n.kept, call)
}

// acknowledge drops the cached results of all calls below answered.
func (s *sessions) acknowledge(n *session, answered uint64, changed recorder) {
	if answered <= n.answered {
		return
	}
	if answered-n.answered <= uint64(len(n.kept)) {
		for call := n.answered; call < answered; call++ {
			s.forget(n, call, changed)
		}
	} else {
		for call := range n.kept {
			if call < answered {
				s.forget(n, call, changed)
			}
		}
	}
	n.answered = answered
}

// once runs a command, or returns its cached result if it has run before.
func (s *sessions) once(
	at commandID, examined partCounts, level uint64, changed recorder, run func() reply,
) reply {
	n := s.byID[at.session]
	if n == nil {
		return reply{err: ErrSessionExpired}
	}
	s.acknowledge(n, at.answered, changed)
	s.use(n, changed)
	if r, found := findResult(n.kept[at.call], at.part, level); found {
		return r
	}
	switch {
	case at.call < n.answered:
		return reply{err: ErrAnswered}
	case n.results >= MaxOpenCalls:
		return reply{err: ErrTooManyCalls}
	}
	if err := examined.check(n.kept[at.call]); err != nil {
		return reply{err: err}
	}
	r := run()
	r.part = at.part
	s.keep(n, at.step, r.clone())
	if changed != nil {
		changed.set(resultKey(n.id, at.step), r.encode())
	}
	for s.bytes[min(level, 1)] > MaxKeptBytes && len(s.byID) > 1 {
		s.evict(s.byUse.Front().Value.(*session), changed)
	}
	return r
}

func (s *sessions) keep(n *session, at step, r reply) {
	n.kept[at.call] = append(n.kept[at.call], part{at.part, r})
	n.results++
	s.count(r, 1)
}

// count adds a reply to the total size, or subtracts it if sign is -1.
func (s *sessions) count(r reply, sign int) {
	for level := range s.bytes {
		s.bytes[level] += sign * r.size(level)
	}
}

var lastKey = []byte("n")

func sessionKey(id uint64) []byte { return binary.BigEndian.AppendUint64([]byte("s"), id) }

func resultKey(id uint64, at step) []byte {
	b := binary.BigEndian.AppendUint64([]byte("r"), id)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, at.call), at.part)
}

// clone separates a kept reply from the one that a proposer receives and may modify.
func (r reply) clone() reply {
	if r.err != nil {
		rejected := *rejection(r.err)
		return reply{err: &rejected}
	}
	return reply{result: slices.Clone(r.result)}
}

// size returns the size that a cached reply counts toward MaxKeptBytes. From feature level 1, all
// error messages shorter than 1 KiB count the same, so that members evict the same sessions even if
// their programs word a rejection differently.
func (r reply) size(level int) int {
	const overhead, shortMessage, longMessage = 64, 256, 1 << 10
	if r.err == nil {
		return overhead + len(r.result)
	}
	n := len(r.err.Error())
	if level > 0 && n < longMessage {
		n = shortMessage
	}
	return overhead + n
}

// encode returns one byte with the gRPC code (0 for success), followed by the result or the error
// message.
func (r reply) encode() []byte {
	if r.err == nil {
		return append([]byte{0}, r.result...)
	}
	no := rejection(r.err)
	return append([]byte{byte(no.Code)}, no.Text...)
}

func decodeReply(b []byte) (reply, error) {
	switch {
	case len(b) == 0:
		return reply{}, errors.New("empty result record")
	case b[0] == 0:
		return reply{result: slices.Clone(b[1:])}, nil
	}
	return reply{err: &Rejected{Code: codes.Code(b[0]), Text: string(b[1:])}}, nil
}

func (s *sessions) each(f func(key, value []byte) error) error {
	for e := s.byUse.Front(); e != nil; e = e.Next() {
		n := e.Value.(*session)
		if err := f(sessionKey(n.id), n.head()); err != nil {
			return err
		}
		for _, call := range slices.Sorted(maps.Keys(n.kept)) {
			for _, p := range n.kept[call] {
				if err := f(resultKey(n.id, step{call, p.number}), p.encode()); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// load restores a record. Records can arrive in any order. Call finish after the last one.
func (s *sessions) load(key, value []byte) error {
	bad := func() error { return fmt.Errorf("session record %x is malformed", key) }
	if string(key) == string(lastKey) {
		last, size := binary.Uvarint(value)
		if size <= 0 {
			return bad()
		}
		s.last = last
		return nil
	}
	if len(key) < 9 {
		return bad()
	}
	id := binary.BigEndian.Uint64(key[1:])
	n := s.byID[id]
	if n == nil {
		n = &session{id: id, kept: make(map[uint64][]part)}
		s.byID[id] = n
	}
	switch {
	case key[0] == 's' && len(key) == 9:
		used, size := binary.Uvarint(value)
		if size <= 0 {
			return bad()
		}
		answered, size := binary.Uvarint(value[size:])
		if size <= 0 {
			return bad()
		}
		n.used, n.answered = used, answered
		return nil
	case key[0] == 'r' && len(key) == 25:
		r, err := decodeReply(value)
		if err != nil {
			return err
		}
		s.keep(n, step{binary.BigEndian.Uint64(key[9:]), binary.BigEndian.Uint64(key[17:])}, r)
		return nil
	}
	return bad()
}

// finish rebuilds the LRU list after loading.
func (s *sessions) finish() {
	all := slices.SortedFunc(maps.Values(s.byID), func(a, b *session) int {
		return cmp.Compare(a.used, b.used)
	})
	for _, n := range all {
		n.element = s.byUse.PushBack(n)
		s.clock, s.last = max(s.clock, n.used), max(s.last, n.id)
	}
}
