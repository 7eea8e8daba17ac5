package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Network connects the members of one process in memory, for tests and examples. It can drop,
// duplicate and delay messages. Messages are serialized, so members share no memory. A Network is
// safe for concurrent use, and in a testing/synctest bubble its delays use the fake clock.
type Network struct {
	mu      sync.Mutex
	members map[group.MemberID]*memTransport
	faults  map[link]Faults
	random  *rand.Rand
}

type link struct{ from, to group.MemberID }

// Faults describes the faults injected on a one-way link. The zero value is a reliable link.
type Faults struct {
	// Drop and Duplicate are probabilities for each message.
	Drop, Duplicate float64
	// DelayMax is the maximum random delay of each batch of messages. Delays reorder batches.
	DelayMax time.Duration
	// Cut drops all traffic.
	Cut bool
}

// NewNetwork returns a network without faults. seed determines the random choices of faults that
// are injected later.
func NewNetwork(seed uint64) *Network {
	return &Network{
		members: make(map[group.MemberID]*memTransport), faults: make(map[link]Faults),
		random: rand.New(rand.NewPCG(seed, 0)),
	}
}

// Member returns a transport for the given member. A restarted member needs a new transport, which
// replaces the old one when it is started.
func (n *Network) Member(id group.MemberID) Transport {
	m := &memTransport{network: n, id: id, inbox: make(chan []byte, DefaultQueueMessages)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// SetFaults sets the faults on the link from one member to another.
func (n *Network) SetFaults(from, to group.MemberID, f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults[link{from, to}] = f
}

// Isolate partitions a member from all others if cut is true, and reconnects it otherwise.
func (n *Network) Isolate(id group.MemberID, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.members {
		n.faults[link{id, other}] = Faults{Cut: cut}
		n.faults[link{other, id}] = Faults{Cut: cut}
	}
}

// memTransport is one member's Transport on a Network.
type memTransport struct {
	network *Network
	id      group.MemberID
	handler Handler
	inbox   chan []byte // frames, each prefixed with the sender's ID
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// receives counts the incoming snapshots in progress. It is incremented only with the network's
	// lock held and while this transport is registered.
	receives sync.WaitGroup
}

func (m *memTransport) Start(h Handler) error {
	m.handler = h
	m.network.mu.Lock()
	m.network.members[m.id] = m
	m.network.mu.Unlock()
	m.running.Add(1)
	go m.runInbox()
	return nil
}

func (m *memTransport) runInbox() {
	defer m.running.Done()
	for {
		select {
		case frame := <-m.inbox:
			msgs, err := decodeFrame(frame[8:])
			if err == nil {
				m.handler.HandleMessages(sender(frame), msgs)
			}
		case <-m.ctx.Done():
			return
		}
	}
}

// sender returns the member ID that prefixes an in-memory frame.
func sender(frame []byte) group.MemberID {
	var id uint64
	for _, b := range frame[:8] {
		id = id<<8 | uint64(b)
	}
	return group.MemberID(id)
}

func (m *memTransport) Send(to group.MemberID, msgs []*raftpb.Message) {
	n := m.network
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.faults[link{m.id, to}]
	other := n.members[to]
	if f.Cut || other == nil {
		return
	}
	var kept []*raftpb.Message
	for _, msg := range msgs {
		if f.Drop > 0 && n.random.Float64() < f.Drop {
			continue
		}
		kept = append(kept, msg)
		if f.Duplicate > 0 && n.random.Float64() < f.Duplicate {
			kept = append(kept, msg)
		}
	}
	frame, err := appendFrame(binary.BigEndian.AppendUint64(nil, uint64(m.id)), kept)
	if err != nil {
		panic(fmt.Sprintf("failed to encode message: %v", err))
	}
	if f.DelayMax > 0 {
		time.AfterFunc(time.Duration(n.random.Int64N(int64(f.DelayMax))), func() {
			other.deliver(frame)
		})
		return
	}
	other.deliver(frame)
}

// deliver queues a frame, or drops it if the inbox is full.
func (m *memTransport) deliver(frame []byte) {
	select {
	case m.inbox <- frame:
	default:
	}
}

func (m *memTransport) SendSnapshot(
	to group.MemberID, msg *raftpb.Message, open func() (group.View, error),
) {
	m.running.Add(1)
	go func() {
		defer m.running.Done()
		view, err := open()
		if err == nil {
			err = m.sendSnapshot(to, msg, view)
			_ = view.Close()
		}
		m.handler.SnapshotSent(to, err)
	}()
}

func (m *memTransport) sendSnapshot(to group.MemberID, msg *raftpb.Message, view group.View) error {
	var state bytes.Buffer
	if _, err := view.WriteTo(&state); err != nil {
		return err
	}
	frame, err := appendFrame(nil, []*raftpb.Message{withPosition(msg, view.Position())})
	if err != nil {
		return err
	}
	msgs, err := decodeFrame(frame)
	if err != nil {
		return err
	}
	m.network.mu.Lock()
	other, f := m.network.members[to], m.network.faults[link{m.id, to}]
	drop := f.Drop > 0 && m.network.random.Float64() < f.Drop
	if other == nil || f.Cut {
		m.network.mu.Unlock()
		return fmt.Errorf("failed to send snapshot to %s: %w", to, ErrNoAddress)
	}
	other.receives.Add(1)
	m.network.mu.Unlock()
	defer other.receives.Done()
	var r io.Reader = &state
	if drop { // fail halfway through
		r = io.MultiReader(io.LimitReader(&state, int64(state.Len()/2)), broken{})
	}
	return other.handler.HandleSnapshot(other.ctx, m.id, msgs[0], r)
}

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

func (m *memTransport) SetPeer(group.MemberID, []string) {}
func (m *memTransport) RemovePeer(group.MemberID)        {}

func (m *memTransport) PeerStatus(id group.MemberID) PeerStatus {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	if m.network.members[id] == nil || m.network.faults[link{m.id, id}].Cut {
		return PeerStatus{}
	}
	return PeerStatus{Since: time.Unix(0, 1)}
}

func (m *memTransport) Close() error {
	m.network.mu.Lock()
	if m.network.members[m.id] == m {
		delete(m.network.members, m.id)
	}
	m.network.mu.Unlock()
	m.cancel()
	m.receives.Wait()
	m.running.Wait()
	return nil
}
