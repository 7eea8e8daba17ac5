package statemachine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// memory is the lightweight state machine: a map with etcd's revision semantics, persisted by
// replica.InMemory.
type memory struct {
	keys map[string]history.KV
	rev  int64
	// sum is the sum of the hashes of all keys, kept up to date by every change.
	sum uint64
}

func newMemory() *memory { return &memory{keys: map[string]history.KV{}, rev: 1} }

// memoryResult is the result of a command on memory.
type memoryResult struct {
	revision  int64
	succeeded bool
	seen      []history.KV
}

// Apply applies a command that was created by Memory.Encode.
func (s *memory) Apply(command []byte) any {
	o, err := decodeOperation(command)
	if err != nil {
		return err
	}
	before, ok := s.keys[o.Key]
	var r memoryResult
	switch o.Kind {
	case history.Put:
		s.set(o.Key, o.Value)
		r.succeeded = true
	case history.Delete:
		if ok {
			r.seen = []history.KV{before}
			s.rev++
			s.remove(o.Key)
		}
	case history.CompareAndPut:
		if before.ModRevision == o.ExpectRevision {
			s.set(o.Key, o.Value)
			r.succeeded = true
		} else if ok {
			r.seen = []history.KV{before}
		}
	}
	r.revision = s.rev
	return r
}

func (s *memory) set(key, value string) {
	s.rev++
	s.remove(key)
	kv := history.KV{Key: key, Value: value, ModRevision: s.rev}
	s.keys[key] = kv
	s.sum += hashOf(kv)
}

func (s *memory) remove(key string) {
	if old, ok := s.keys[key]; ok {
		s.sum -= hashOf(old)
		delete(s.keys, key)
	}
}

func hashOf(kv history.KV) uint64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, kv.Key)
	_, _ = h.Write([]byte{0})
	_, _ = io.WriteString(h, kv.Value)
	var n [8]byte
	binary.BigEndian.PutUint64(n[:], uint64(kv.ModRevision))
	_, _ = h.Write(n[:])
	return h.Sum64()
}

// Snapshot writes the whole state in key order.
func (s *memory) Snapshot(w io.Writer) error {
	b := binary.AppendVarint(nil, s.rev)
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		kv := s.keys[key]
		b = appendString(b, kv.Key)
		b = appendString(b, kv.Value)
		b = binary.AppendVarint(b, kv.ModRevision)
	}
	_, err := w.Write(b)
	return err
}

// Restore replaces the state.
func (s *memory) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	*s = *newMemory()
	d := reader{b}
	s.rev = d.number()
	for len(d.rest) > 0 {
		kv := history.KV{Key: d.text(), Value: d.text(), ModRevision: d.number()}
		s.keys[kv.Key] = kv
		s.sum += hashOf(kv)
	}
	return nil
}

// Fingerprint implements Machine.
func (s *memory) Fingerprint() uint64 { return s.sum*31 + uint64(s.rev) }

// Revision implements Machine.
func (s *memory) Revision() int64 { return s.rev }

// Read implements Machine.
func (s *memory) Read(key, end string) ([]history.KV, error) {
	if end == "" {
		if kv, ok := s.keys[key]; ok {
			return []history.KV{kv}, nil
		}
		return nil, nil
	}
	var out []history.KV
	for _, k := range slices.Sorted(maps.Keys(s.keys)) {
		if key <= k && k < end {
			out = append(out, s.keys[k])
		}
	}
	return out, nil
}

// memoryMachine is a memory wrapped in replica.InMemory.
type memoryMachine struct {
	group.StateMachine
	*memory
}

// Apply selects group.StateMachine's Apply over the single-command Apply of memory.
func (m memoryMachine) Apply(entries []group.Entry, pos group.Position) error {
	return m.StateMachine.Apply(entries, pos)
}

// Memory is the Driver of the lightweight machine, which supports only keys.
type Memory struct{}

// Open implements Driver.
func (Memory) Open(
	fs vfs.FS, voters []group.MemberID, _ bool, _ lease.Observer,
) (Machine, error) {
	s := newMemory()
	sm, err := replica.InMemory(fs, Dir, voters, s)
	if err != nil {
		return nil, err
	}
	return memoryMachine{sm, s}, nil
}

// Encode implements Driver.
func (Memory) Encode(o *history.Operation) []byte { return encodeOperation(o) }

// Context implements Driver.
func (Memory) Context([]group.MemberID, string) []byte { return nil }

// Compact implements Driver.
func (Memory) Compact(int64) []byte { return nil }

// Decode implements Driver.
func (Memory) Decode(o *history.Operation, result any) error {
	switch r := result.(type) {
	case error:
		return r
	case memoryResult:
		o.Revision, o.KVs = r.revision, r.seen
		o.Succeeded = o.Kind == history.CompareAndPut && r.succeeded
		return nil
	default:
		return fmt.Errorf("unexpected result type %T", result)
	}
}

func encodeOperation(o *history.Operation) []byte {
	b := appendString(nil, string(o.Kind))
	b = appendString(b, o.Key)
	b = appendString(b, o.Value)
	return binary.AppendVarint(b, o.ExpectRevision)
}

func decodeOperation(b []byte) (history.Operation, error) {
	d := reader{b}
	o := history.Operation{
		Kind: history.Kind(d.text()), Key: d.text(), Value: d.text(), ExpectRevision: d.number(),
	}
	if d.rest == nil || len(d.rest) > 0 {
		return o, errors.New("invalid simulator command")
	}
	return o, nil
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// reader decodes what appendString and AppendVarint wrote. After a decoding error, rest is nil.
type reader struct{ rest []byte }

func (r *reader) text() string {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 || n > uint64(len(r.rest)-size) {
		r.rest = nil
		return ""
	}
	s := string(r.rest[size : size+int(n)])
	r.rest = r.rest[size+int(n):]
	return s
}

func (r *reader) number() int64 {
	n, size := binary.Varint(r.rest)
	if size <= 0 {
		r.rest = nil
		return 0
	}
	r.rest = r.rest[size:]
	return n
}
