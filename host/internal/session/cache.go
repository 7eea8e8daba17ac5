package session

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// step identifies one command of a call. Most calls have only one. See parts.go for part.
type step struct{ call, part uint64 }

// cache holds sessions with their results, and evicts the least recently used ones.
type cache struct {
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
	Reply
}

func newCache() cache {
	return cache{byID: make(map[uint64]*session), byUse: list.New()}
}

// open creates a session, evicting another if there are too many.
func (c *cache) open(changed Recorder) uint64 {
	c.last++
	if changed != nil {
		changed.Set(lastKey, binary.AppendUvarint(nil, c.last))
	}
	c.ensure(c.last, changed)
	return c.last
}

// ensure creates the session with the given ID unless it exists, evicting another if there are too
// many.
func (c *cache) ensure(id uint64, changed Recorder) {
	if c.byID[id] != nil {
		return
	}
	n := &session{id: id, kept: make(map[uint64][]part)}
	n.element = c.byUse.PushBack(n)
	c.byID[n.id] = n
	c.use(n, changed)
	for len(c.byID) > MaxSessions {
		c.evict(c.byUse.Front().Value.(*session), changed)
	}
}

func (c *cache) use(n *session, changed Recorder) {
	c.clock++
	n.used = c.clock
	c.byUse.MoveToBack(n.element)
	if changed != nil {
		changed.Set(sessionKey(n.id), n.head())
	}
}

func (n *session) head() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, n.used), n.answered)
}

func (c *cache) evict(n *session, changed Recorder) {
	for call := range n.kept {
		c.forget(n, call, changed)
	}
	c.byUse.Remove(n.element)
	delete(c.byID, n.id)
	if changed != nil {
		changed.Remove(sessionKey(n.id))
	}
}

// forget drops the cached results of a call.
func (c *cache) forget(n *session, call uint64, changed Recorder) {
	for _, p := range n.kept[call] {
		c.count(p.Reply, -1)
		n.results--
		if changed != nil {
			changed.Remove(resultKey(n.id, step{call, p.number}))
		}
	}
	delete(n.kept, call)
}

// acknowledge drops the cached results of all calls below answered.
func (c *cache) acknowledge(n *session, answered uint64, changed Recorder) {
	if answered <= n.answered {
		return
	}
	if answered-n.answered <= uint64(len(n.kept)) {
		for call := n.answered; call < answered; call++ {
			c.forget(n, call, changed)
		}
	} else {
		for call := range n.kept {
			if call < answered {
				c.forget(n, call, changed)
			}
		}
	}
	n.answered = answered
}

// once runs a command, or returns its cached result if it has run before.
func (c *cache) once(h Header, level uint64, changed Recorder, run func() Reply) Reply {
	n, at := c.byID[h.Session], step{h.Call, h.part}
	if n == nil {
		return Reply{Err: ErrExpired}
	}
	c.acknowledge(n, h.Answered, changed)
	c.use(n, changed)
	if r, found := findResult(n.kept[at.call], at.part, level); found {
		return r
	}
	switch {
	case at.call < n.answered:
		return Reply{Err: ErrAnswered}
	case n.results >= MaxOpenCalls:
		return Reply{Err: ErrTooManyCalls}
	}
	if h.Conditional {
		if err := h.examined.check(n.kept[at.call]); err != nil {
			return Reply{Err: err}
		}
	}
	r := run()
	r.Part = at.part
	kept := r.keptAt(level)
	c.keep(n, at, kept)
	if changed != nil {
		changed.Set(resultKey(n.id, at), kept.encode())
	}
	for c.bytes[min(level, 1)] > MaxKeptBytes && len(c.byID) > 1 {
		c.evict(c.byUse.Front().Value.(*session), changed)
	}
	return r
}

func (c *cache) keep(n *session, at step, r Reply) {
	n.kept[at.call] = append(n.kept[at.call], part{at.part, r})
	n.results++
	c.count(r, 1)
}

// count adds a reply to the total size, or subtracts it if sign is -1.
func (c *cache) count(r Reply, sign int) {
	for level := range c.bytes {
		c.bytes[level] += sign * r.size(level)
	}
}

var lastKey = []byte("n")

func sessionKey(id uint64) []byte { return binary.BigEndian.AppendUint64([]byte("s"), id) }

func resultKey(id uint64, at step) []byte {
	b := binary.BigEndian.AppendUint64([]byte("r"), id)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, at.call), at.part)
}

func (c *cache) each(f func(key, value []byte) error) error {
	for e := c.byUse.Front(); e != nil; e = e.Next() {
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
func (c *cache) load(key, value []byte) error {
	bad := func() error { return fmt.Errorf("session record %x is malformed", key) }
	if string(key) == string(lastKey) {
		last, size := binary.Uvarint(value)
		if size <= 0 {
			return bad()
		}
		c.last = last
		return nil
	}
	if len(key) < 9 {
		return bad()
	}
	id := binary.BigEndian.Uint64(key[1:])
	n := c.byID[id]
	if n == nil {
		n = &session{id: id, kept: make(map[uint64][]part)}
		c.byID[id] = n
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
		c.keep(n, step{binary.BigEndian.Uint64(key[9:]), binary.BigEndian.Uint64(key[17:])}, r)
		return nil
	}
	return bad()
}

// finish rebuilds the LRU list after loading.
func (c *cache) finish() {
	all := slices.SortedFunc(maps.Values(c.byID), func(a, b *session) int {
		return cmp.Compare(a.used, b.used)
	})
	for _, n := range all {
		n.element = c.byUse.PushBack(n)
		c.clock, c.last = max(c.clock, n.used), max(c.last, n.id)
	}
}
