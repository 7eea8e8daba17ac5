package integrity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// The methods of the peer RPC service.
const (
	// ConditionMethod is served by HandleCondition.
	ConditionMethod = "Condition"
	// DatabaseMethod is served by SendDatabase. The request is a databaseRequest. The first
	// response is a group.Position, and the others are the pieces of a snapshot stream.
	DatabaseMethod = "Database"
)

const (
	pieceBytes = 256 << 10
	// stallTimeout limits the wait for each piece.
	stallTimeout = 30 * time.Second
)

// condition ranks members as leaders.
type condition uint32

const (
	unusable condition = iota // unreachable, inconsistent, or its database has failed
	corrupt
	intact
)

func (m *Monitor) condition() condition {
	switch state := m.member.Store; {
	case state.Failure() != nil, state.AlarmActive(pb.AlarmType_CORRUPT, m.member.ID()):
		return unusable
	case m.Damage() != nil:
		return corrupt
	}
	return intact
}

// HandleCondition serves ConditionMethod.
func (m *Monitor) HandleCondition() *wrapperspb.UInt32Value {
	return wrapperspb.UInt32(uint32(m.condition()))
}

// peers returns the other members that have started.
func (m *Monitor) peers() []store.Member {
	return slices.DeleteFunc(slices.Clone(m.member.Store.Members()), func(p store.Member) bool {
		return p.ID == m.member.ID() || p.Pending()
	})
}

// bestVoter returns another voter in the best condition. The choice among equals is random, because
// one of them may lag too far to become the leader.
func (m *Monitor) bestVoter(ctx context.Context) (id group.MemberID, best condition) {
	peers := m.peers()
	for _, i := range rand.Perm(len(peers)) {
		if peers[i].IsLearner || best == intact {
			continue
		}
		if c := m.conditionOf(ctx, peers[i].ID); c > best {
			id, best = peers[i].ID, c
		}
	}
	return id, best
}

// sources returns the peers in the order in which a repair tries them: intact ones first, and among
// equals the leader last, because a transfer from a follower affects clients less.
func (m *Monitor) sources(ctx context.Context) []store.Member {
	peers, ranks := m.peers(), make(map[group.MemberID]int)
	for _, p := range peers {
		ranks[p.ID] = 2 * int(intact-m.conditionOf(ctx, p.ID))
	}
	ranks[m.member.Replica().Leadership().Leader]++
	slices.SortStableFunc(peers, func(a, b store.Member) int { return ranks[a.ID] - ranks[b.ID] })
	return peers
}

func (m *Monitor) conditionOf(ctx context.Context, id group.MemberID) condition {
	conn, err := m.member.Conn(id)
	if err != nil {
		return unusable
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.ElectionTimeout)
	defer cancel()
	var resp wrapperspb.UInt32Value
	err = conn.Invoke(ctx, "/"+Service+"/"+ConditionMethod, new(emptypb.Empty), &resp)
	if err != nil {
		return unusable
	}
	return min(condition(resp.Value), intact)
}

// databaseRequest is the JSON request of DatabaseMethod.
type databaseRequest struct {
	From    group.MemberID `json:"from"`
	History []byte         `json:"history"`
}

// SendDatabase serves DatabaseMethod.
func (m *Monitor) SendDatabase(stream grpc.ServerStream) error {
	var query wrapperspb.BytesValue
	var req databaseRequest
	if err := stream.RecvMsg(&query); err != nil {
		return err
	}
	if err := json.Unmarshal(query.Value, &req); err != nil {
		return err
	}
	if err := m.checkSource(req); err != nil {
		return err
	}
	view, err := m.member.Store.View()
	if err != nil {
		return err
	}
	defer view.Close()
	if err := stream.SendMsg(wrapperspb.Bytes(view.Position().Encode())); err != nil {
		return err
	}
	_, err = view.WriteTo(&pieceWriter{stream: stream, rate: m.member.SnapshotPacer()})
	return err
}

// checkSource returns an error unless this member's database is fit to replace the requester's.
func (m *Monitor) checkSource(req databaseRequest) error {
	state, r := m.member.Store, m.member.Replica()
	switch {
	// Corruption that only a scrub has found may be outside the data, for example in the manifest.
	// Otherwise the transfer fails on a checksum.
	case state.Damage().Encountered:
		return errors.New("its database is corrupt too")
	case state.AlarmActive(pb.AlarmType_CORRUPT, m.member.ID()),
		state.AlarmActive(pb.AlarmType_CORRUPT, 0):
		return errors.New("its data may be inconsistent (alarm CORRUPT)")
	case r == nil || state.Position().Index == 0:
		return errors.New("it has not joined the cluster yet")
	}
	// Within one history, an index and a term identify the data (invariant R60).
	_, err := r.CheckHistory(req.From, req.History)
	return err
}

// pieceWriter sends a stream at a limited rate.
type pieceWriter struct {
	stream grpc.ServerStream
	rate   func() int64
	next   time.Time // when the next piece is due
}

func (w *pieceWriter) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, pieceBytes) {
		wait.For(w.stream.Context(), time.Until(w.next))
		if rate := w.rate(); rate > 0 {
			w.next = time.Now().Add(time.Duration(len(piece)) * time.Second / time.Duration(rate))
		}
		if err := w.stream.SendMsg(wrapperspb.Bytes(piece)); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

// fetch repairs the database from one peer.
func (m *Monitor) fetch(ctx context.Context, from store.Member) error {
	conn, err := m.member.Conn(from.ID)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &pieceReader{stalled: time.AfterFunc(stallTimeout, cancel), report: func(bytes int64) {
		m.progress.Store(new(fmt.Sprintf("repairing: received %s from %s", terminal.Size(bytes),
			from.Name)))
	}}
	defer r.stalled.Stop()
	r.stream, err = conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true},
		"/"+Service+"/"+DatabaseMethod)
	if err != nil {
		return err
	}
	replica := m.member.Replica()
	query, _ := json.Marshal(databaseRequest{m.member.ID(), replica.History()}) // never fails
	_ = r.stream.SendMsg(wrapperspb.Bytes(query))                               // RecvMsg fails too
	var head wrapperspb.BytesValue
	if err := r.stream.RecvMsg(&head); err != nil {
		return err
	}
	pos, err := group.DecodePosition(head.Value)
	if err != nil {
		return err
	}
	m.cfg.Logger.Info("repairing the database", "from", from.Name, "index", pos.Index)
	return replica.Repair(pos, r)
}

// pieceReader receives the stream of a pieceWriter.
type pieceReader struct {
	stream  grpc.ClientStream
	stalled *time.Timer
	report  func(bytes int64)

	piece    wrapperspb.BytesValue
	received int64
}

func (r *pieceReader) Read(b []byte) (int, error) {
	for len(r.piece.Value) == 0 {
		r.stalled.Reset(stallTimeout)
		if err := r.stream.RecvMsg(&r.piece); err != nil {
			return 0, err
		}
		r.received += int64(len(r.piece.Value))
		r.report(r.received)
	}
	n := copy(b, r.piece.Value)
	r.piece.Value = r.piece.Value[n:]
	return n, nil
}
