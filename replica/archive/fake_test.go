package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// memory is an in-memory Store.
type memory struct {
	mu            sync.Mutex
	objects       map[string][]byte
	unavailable   bool // every call fails
	unconditional bool // Create overwrites existing objects
}

var errStoreDown = errors.New("the store is unavailable")

func newMemory() *memory { return &memory{objects: make(map[string][]byte)} }

func (m *memory) String() string { return "memory" }

func (m *memory) with(f func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unavailable {
		return errStoreDown
	}
	return f()
}

func (m *memory) setUnavailable(away bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unavailable = away
}

func (m *memory) Create(_ context.Context, name string, data []byte) error {
	return m.with(func() error {
		if _, there := m.objects[name]; there && !m.unconditional {
			return ErrExists
		}
		m.objects[name] = slices.Clone(data)
		return nil
	})
}

func (m *memory) Put(_ context.Context, name string, data []byte) error {
	return m.with(func() error {
		m.objects[name] = slices.Clone(data)
		return nil
	})
}

func (m *memory) Read(_ context.Context, name string) (data []byte, err error) {
	err = m.with(func() error {
		var there bool
		if data, there = m.objects[name]; !there {
			return ErrNotExist
		}
		return nil
	})
	return data, err
}

func (m *memory) List(
	_ context.Context, prefix, after string, visit func(Object) error,
) error {
	var all []Object
	err := m.with(func() error {
		for _, name := range slices.Sorted(maps.Keys(m.objects)) {
			if strings.HasPrefix(name, prefix) && name > after {
				all = append(all, Object{name, int64(len(m.objects[name]))})
			}
		}
		return nil
	})
	for _, o := range all {
		if err == nil {
			err = visit(o)
		}
	}
	return err
}

func (m *memory) Remove(_ context.Context, name string) error {
	return m.with(func() error {
		delete(m.objects, name)
		return nil
	})
}

// clone returns a deep copy.
func (m *memory) clone() *memory {
	out := newMemory()
	for name, data := range m.objects {
		out.objects[name] = slices.Clone(data)
	}
	return out
}

// member is a fake single-member group. Its state is the list of all data proposed, and its label
// is the length of that list.
type member struct {
	mu      sync.Mutex
	boot    int
	entries []*raftpb.Entry // starting at index 1
	label   uint64          // number of non-empty entries
	first   group.Index     // first index that has not been compacted
	kept    group.Index
}

func (m *member) propose(data string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if data != "" {
		data = fmt.Sprintf("%d/%s", m.boot, data)
	}
	e := &raftpb.Entry{Index: new(uint64(len(m.entries) + 1)), Term: new(uint64(1))}
	if data != "" {
		e.Data = []byte(data)
		m.label++
	}
	m.entries = append(m.entries, e)
}

func (m *member) state(upTo group.Index) (out []string) {
	for _, e := range m.entries[:upTo] {
		if len(e.GetData()) > 0 {
			out = append(out, string(e.GetData()))
		}
	}
	return out
}

func (m *member) Read(context.Context) (group.Index, error) {
	index, _ := m.Applied()
	return index, nil
}

func (m *member) Applied() (group.Index, uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return group.Index(len(m.entries)), m.label
}

func (m *member) Committed(first group.Index, mostBytes uint64) ([]*raftpb.Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if first < m.first {
		return nil, fmt.Errorf("the log begins at %d", m.first)
	}
	size, n := uint64(0), 0
	rest := m.entries[min(int(first)-1, len(m.entries)):]
	for n < len(rest) && (n == 0 || size < mostBytes) {
		size += uint64(len(rest[n].GetData()))
		n++
	}
	return rest[:n], nil
}

func (m *member) KeepLog(first group.Index) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kept = first
}

// keeps returns the index last passed to KeepLog.
func (m *member) keeps() group.Index {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.kept
}

func (m *member) View() (group.View, uint64, error) {
	index, label := m.Applied()
	m.mu.Lock()
	defer m.mu.Unlock()
	return fakeView{index, m.state(index)}, label, nil
}

type fakeView struct {
	index group.Index
	state []string
}

func (v fakeView) Position() group.Position { return group.Position{Index: v.index, Term: 1} }
func (fakeView) Close() error               { return nil }

func (v fakeView) WriteTo(to io.Writer) (int64, error) {
	b, _ := json.Marshal(v.state)
	n, err := to.Write(b)
	return int64(n), err
}

// restoredState is the State that tests restore into.
type restoredState struct {
	index group.Index
	state []string
	// mostBytes is the size of the largest batch applied.
	mostBytes int
}

func (m *restoredState) Begin(at group.Index, _ group.Term, from io.Reader) error {
	m.index = at
	return json.NewDecoder(from).Decode(&m.state)
}

func (m *restoredState) Apply(entries []*raftpb.Entry) error {
	_, err := m.ApplyTo(1<<62, entries)
	return err
}

func (m *restoredState) ApplyTo(label uint64, entries []*raftpb.Entry) (bool, error) {
	size := 0
	for _, e := range entries {
		size += len(e.GetData())
	}
	m.mostBytes = max(m.mostBytes, size)
	for _, e := range entries {
		if e.GetIndex() != uint64(m.index)+1 {
			return false, fmt.Errorf("entry %d after %d", e.GetIndex(), m.index)
		}
		m.index++
		if len(e.GetData()) > 0 {
			m.state = append(m.state, string(e.GetData()))
		}
		if uint64(len(m.state)) == label {
			return true, nil
		}
	}
	return false, nil
}

// foreseeing is a Foreseer that fails on any entry that it has not previewed.
type foreseeing struct {
	*restoredState
	told map[uint64]bool
}

var _ Foreseer = foreseeing{}

func (f foreseeing) Foresee(entries []*raftpb.Entry) error {
	for _, e := range entries {
		f.told[e.GetIndex()] = true
	}
	return nil
}

func (f foreseeing) Apply(entries []*raftpb.Entry) error {
	_, err := f.ApplyTo(1<<62, entries)
	return err
}

func (f foreseeing) ApplyTo(label uint64, entries []*raftpb.Entry) (bool, error) {
	for _, e := range entries {
		if !f.told[e.GetIndex()] {
			return false, fmt.Errorf("entry %d was not foreseen", e.GetIndex())
		}
	}
	return f.restoredState.ApplyTo(label, entries)
}
