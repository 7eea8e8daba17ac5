package sim

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
)

// pastReadKey is the key that a pastReader writes. It is not part of the history.
const pastReadKey = "p"

// drawPastReads selects the clients that request arbitrary revisions, each for half of the runs
// with the real store. Runs with corruption have none, because they may lack the changes to check.
func drawPastReads(rng *rand.Rand, p *profile) {
	if !p.realStore || p.corrupts {
		return
	}
	p.pastReads = rng.IntN(2) == 0
	p.watchJumps = rng.IntN(2) == 0
}

// pastReader is a client whose transactions write a key and read the clients' keys at a given
// revision. Only one member builds the response, but all must reject the write if that revision is
// not available (invariant R10).
type pastReader struct{ w *world }

// schedule submits a transaction to a random member after a random delay, and repeats.
func (p pastReader) schedule() {
	w := p.w
	w.after(drawMean(w.rng, time.Second), func() {
		m := pick(w.rng, w.active...)
		switch {
		case w.healing:
		case !m.serves():
			p.schedule()
		default:
			p.submit(m, m.drawRevision())
		}
	})
}

// drawRevision returns a revision that a client may request. Half of the time, it is at a boundary
// of the member's history or next to one. It may be compacted or in the future.
func (m *member) drawRevision() int64 {
	rng, s := m.w.rng, m.database()
	revision := pick(rng, s.CompactRevision(), s.Revision())
	if rng.IntN(2) == 0 {
		revision += pick[int64](rng, -1, 0, 0, 1)
	} else {
		revision += rng.Int64N(200) - 100
	}
	return max(revision, 1)
}

func (p pastReader) submit(m *member, revision int64) {
	w, key := p.w, []byte(pastReadKey)
	req := &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		// The comparison is always true. The reference models take the key from it.
		Compare: []*pb.Compare{{
			Key: key, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER,
			TargetUnion: &pb.Compare_Version{Version: -1},
		}},
		Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{
				Key: key, Value: fmt.Append(nil, revision),
			}}},
			{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
				Key: []byte(lowestKey), RangeEnd: []byte(highestKey), Revision: revision,
			}}},
		},
	}}
	statemachine.Sign(req, w.asRoot(m))
	r := &request{
		op:      history.Operation{Kind: statemachine.KindPastRead, Node: m.id.String()},
		command: statemachine.Encode(req),
	}
	// The transaction is applied after everything that m has applied now.
	applied := m.state.Revision()
	r.done = func(o history.Operation) {
		if o.Outcome == history.Done && m.captured == nil {
			p.check(m, revision, applied, r.result.(*store.Result))
		}
		p.schedule()
	}
	m.requests.add(m, r, writeTimeout)
}

// check verifies the result of a read at revision. It was submitted to m at the revision applied.
func (p pastReader) check(m *member, revision, applied int64, result *store.Result) {
	w := p.w
	compacted := errors.Is(result.Err, store.ErrCompacted) &&
		revision < m.database().CompactRevision()
	future := errors.Is(result.Err, store.ErrFutureRev) && revision > applied
	switch {
	case compacted || future:
		w.counts[PastReadsRejected]++
		return
	case result.Err != nil:
		w.fail("member %s rejects a read at revision %d: %w", m.id, revision, result.Err)
		return
	}
	w.counts[PastReads]++
	got := map[string]changed{}
	for _, kv := range result.Response.(*pb.TxnResponse).Responses[1].GetResponseRange().Kvs {
		got[string(kv.Key)] = changedBy(mvcc.Event{KV: kv})
	}
	if want := w.invariants.keysAt(revision); !maps.Equal(got, want) {
		w.fail("member %s reads %v at revision %d, expected %v", m.id, got, revision, want)
	}
}

// keysAt returns the latest change of each of the clients' keys that existed at a revision.
func (l *invariants) keysAt(revision int64) map[string]changed {
	keys := map[string]changed{}
	for r := range revision + 1 {
		for _, c := range l.changes[r] {
			if c.deleted {
				delete(keys, c.key)
			} else {
				keys[c.key] = c
			}
		}
	}
	return keys
}
