package request

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// failingOperation is an operation whose Finish returns err, or has no result for errUnfinished.
type failingOperation struct {
	err     error
	started bool
}

func (o *failingOperation) start()                { o.started = true }
func (o *failingOperation) Done() <-chan struct{} { return closed }
func (o *failingOperation) Finish(error) (proto.Message, Progress, error) {
	if o.err == errUnfinished {
		return nil, NeedsResume, nil
	}
	return nil, Finished, o.err
}
func (o *failingOperation) Resume(context.Context) {}

func TestRequestIsReportedOnlyWithItsResult(t *testing.T) {
	canceled, throttled := context.Canceled, admission.ErrThrottled
	for name, c := range map[string]struct{ admission, operation, cause, want error }{
		"waiting":                {admission: admission.ErrWait, want: errUnfinished},
		"waiting and abandoned":  {admission: admission.ErrWait, cause: canceled, want: canceled},
		"rejected":               {admission: throttled, want: throttled},
		"rejected and abandoned": {admission: throttled, cause: canceled, want: throttled},
		"a slow operation":       {operation: errUnfinished, want: errUnfinished},
		"a failed operation":     {operation: ErrRequestTooLarge, want: ErrRequestTooLarge},
	} {
		op := &failingOperation{err: c.operation}
		r := &tracked{pipeline: &Pipeline{auth: new(Guard)}, op: op}
		r.Caller = new(auth.Caller)
		r.advance(c.admission)
		if r.state == admissionRejected {
			r.Resume(t.Context()) // the ticket has no controller, so a wait would panic
		}
		_, err := finishNow(r, c.cause)
		if !errors.Is(err, c.want) || r.reported != (c.want != errUnfinished) {
			t.Errorf("%s: got %v, want %v; reported: %t", name, err, c.want, r.reported)
		}
		if op.started != (c.admission == nil) {
			t.Errorf("%s: the operation has started: %t", name, op.started)
		}
	}
}

func TestKeepAliveIsResumedOnlyIfItIsBlocked(t *testing.T) {
	canceled, denied := context.Canceled, auth.ErrInvalidToken
	for name, c := range map[string]struct {
		state            keepAliveState
		err, cause, want error
	}{
		"blocked":               {state: keepAliveBlocked, want: errUnfinished},
		"blocked and abandoned": {state: keepAliveBlocked, cause: canceled, want: canceled},
		"a failed renewal":      {state: keepAliveRenewing, want: errUnfinished},
		"an abandoned renewal":  {state: keepAliveRenewing, cause: canceled, want: canceled},
		"renewed and abandoned": {state: keepAliveEnded, cause: canceled},
		"denied":                {state: keepAliveEnded, err: denied, want: denied},
	} {
		k := &pendingKeepAlive{state: c.state, err: c.err, resp: new(pb.LeaseKeepAliveResponse)}
		if k.state == keepAliveEnded {
			k.Resume(t.Context()) // there is no pipeline, so another renewal would panic
		}
		if _, err := finishNow(k, c.cause); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// errUnfinished stands for NeedsResume among the expected errors.
var errUnfinished = errors.New("the request needs Resume")

// finishNow calls Finish, and returns errUnfinished if the request has no result yet.
func finishNow(r Pending, cause error) (proto.Message, error) {
	resp, progress, err := r.Finish(cause)
	if progress == NeedsResume && resp == nil && err == nil {
		return nil, errUnfinished
	}
	return resp, err
}
