package request

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
)

// endedProposal is a proposal that has a result, whether or not it is abandoned.
type endedProposal struct {
	result any
	err    error
	gaveUp bool
}

func (*endedProposal) Done() <-chan struct{}  { return closed }
func (p *endedProposal) Result() (any, error) { return p.result, p.err }

func (p *endedProposal) GiveUp(error) (any, error) {
	p.gaveUp = true
	return p.Result()
}

// TestWriteIsRepeatedOnlyIfItWasNotApplied lists the ends of an attempt.
func TestWriteIsRepeatedOnlyIfItWasNotApplied(t *testing.T) {
	stored := func(r store.Result) *endedProposal { return &endedProposal{result: &r} }
	failed := func(err error) *endedProposal { return &endedProposal{err: err} }
	stale := stored(store.Result{Err: auth.ErrOldRevision})
	canceled := context.Canceled
	for _, c := range []struct {
		name     string
		write    pendingWrite
		cause    error
		encoded  bool // as from Pipeline.Submit
		want     error
		counted  bool // as a failed proposal
		proposal *endedProposal
		rejected error // before it was proposed
	}{
		{name: "blocked", want: errUnfinished},
		{name: "blocked and abandoned", cause: canceled, want: canceled},
		{
			name: "rejected", rejected: ErrRequestTooLarge,
			cause: canceled, want: ErrRequestTooLarge,
		},
		{name: "applied", proposal: stored(store.Result{})},
		{name: "applied and abandoned", proposal: stored(store.Result{}), cause: canceled},
		{name: "omitted", proposal: stored(store.Result{Omitted: true}), want: ErrResponseOmitted},
		{
			name: "rejected by the store", proposal: stored(store.Result{Err: store.ErrNoSpace}),
			want: store.ErrNoSpace,
		},
		{
			name: "unknown outcome", proposal: failed(replica.ErrUnknown),
			want: replica.ErrUnknown, counted: true,
		},
		{name: "engine replaced", proposal: failed(engine.ErrReplaced), want: errUnfinished},
		{
			name: "engine replaced, and abandoned", proposal: failed(engine.ErrReplaced),
			cause: canceled, want: engine.ErrReplaced, counted: true,
		},
		{
			name: "engine replaced, without a request", proposal: failed(engine.ErrReplaced),
			encoded: true, want: engine.ErrReplaced, counted: true,
		},
		{
			name: "stale signature", write: pendingWrite{attempts: maxSignAttempts - 1},
			proposal: stale, want: errUnfinished,
		},
		{
			name: "stale too often", write: pendingWrite{attempts: maxSignAttempts},
			proposal: stale, want: auth.ErrOldRevision,
		},
		{name: "stale and abandoned", proposal: stale, cause: canceled, want: auth.ErrOldRevision},
		{name: "wrong type", proposal: &endedProposal{}, want: replica.ErrBroken, counted: true},
	} {
		w := &c.write
		w.pipeline = new(Pipeline)
		if !c.encoded {
			w.req = new(pb.PutRequest)
		}
		if c.proposal != nil || c.rejected != nil {
			w.proposal = c.proposal
			w.endAttempt(c.rejected)
		}
		_, err := finishNow(w, c.cause)
		if c.proposal != nil && c.proposal.gaveUp != (c.cause != nil) {
			t.Errorf("%s: the proposal was abandoned: %v", c.name, c.proposal.gaveUp)
		}
		counted := w.pipeline.failed.Load() > 0
		if !errors.Is(err, c.want) || counted != c.counted {
			t.Errorf("%s: got %v, want %v; counted as failed: %v", c.name, err, c.want, counted)
		}
		blocked := w.state == writeBlocked
		if c.cause == nil && blocked != (c.want == errUnfinished) {
			t.Errorf("%s: Resume would propose the write: %v", c.name, blocked)
		}
		if w.state != writeBlocked {
			w.Resume(t.Context()) // this pipeline has no member, so an attempt would panic
		}
	}
}
