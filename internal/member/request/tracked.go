package request

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/snapshotrate"
)

// operation is a Pending that does nothing until start is called.
type operation interface {
	Pending
	start()
}

// admissionState is how far a request has come in admission control.
type admissionState uint8

const (
	// admissionWaiting means that Resume has to wait for the request's admission.
	admissionWaiting admissionState = iota
	// admissionGranted means that the operation has started.
	admissionGranted
	// admissionRejected means that the operation never starts.
	admissionRejected
)

// tracked is a client's request. It starts its operation once it is admitted, and reports the
// result to the admission controller, the traffic history and the audit log.
type tracked struct {
	admission.Ticket
	pipeline *Pipeline
	op       operation

	reading  time.Duration // spent in the database, outside the fast path of pendingRead.Finish
	err      error         // the reason for admissionRejected
	state    admissionState
	quorum   bool // set if the request waits for a quorum
	reported bool // set once report has been called
}

// trackWrite, trackRead and trackKeepAlive allocate the operation together with its tracked.

func (p *Pipeline) trackWrite(who auth.Caller, req proto.Message, sent []byte) *tracked {
	r := &struct {
		tracked
		op pendingWrite
	}{op: pendingWrite{pipeline: p, who: who, req: req, sent: sent}}
	return r.begin(p, &r.op, &r.op.who, req, admission.Write)
}

func (p *Pipeline) trackRead(who auth.Caller, req proto.Message, serializable bool) *tracked {
	r := &struct {
		tracked
		op pendingRead
	}{op: pendingRead{pipeline: p, who: who, req: req, serializable: serializable}}
	r.op.ticket = &r.Ticket
	kind := admission.Read
	if serializable {
		kind = admission.LocalRead
	}
	return r.begin(p, &r.op, &r.op.who, req, kind)
}

func (p *Pipeline) trackKeepAlive(who auth.Caller, req *pb.LeaseKeepAliveRequest) *tracked {
	r := &struct {
		tracked
		op pendingKeepAlive
	}{op: pendingKeepAlive{pipeline: p, who: who, resp: &pb.LeaseKeepAliveResponse{ID: req.ID}}}
	return r.begin(p, &r.op, &r.op.who, req, admission.Renewal)
}

func (t *tracked) begin(
	p *Pipeline, op operation, who *auth.Caller, req proto.Message, kind admission.Kind,
) *tracked {
	t.pipeline, t.op, t.quorum = p, op, kind != admission.LocalRead
	t.advance(t.admit(who, req, kind))
	return t
}

// advance records a result of the admission controller, and starts an admitted operation.
func (t *tracked) advance(err error) {
	switch {
	case err == nil:
		t.state = admissionGranted
		t.op.start()
	case errors.Is(err, admission.ErrWait):
		t.state = admissionWaiting
	default:
		t.state, t.err = admissionRejected, err
	}
}

func (t *tracked) admit(who *auth.Caller, req proto.Message, kind admission.Kind) error {
	t.Request = admission.Request{Caller: who, Message: req, Kind: kind, Exempt: isExempt(req)}
	if who.Client.API != auth.NoAPI {
		t.User = t.pipeline.auth.UserOf(*who)
	}
	t.Size, t.Scan = traffic.OfRequest(req)
	t.Scan = t.Scan || req == nil
	return t.pipeline.cfg.Admission.Admit(&t.Ticket)
}

// Scan is an admitted read that a service executes itself.
type Scan struct{ tracked *tracked }

// BeginScan waits for the admission of a read that does not pass through Begin. req is nil if
// etcd's API has no such request. End or tracked.count must follow, even after an error.
func (p *Pipeline) BeginScan(ctx context.Context, req proto.Message) (Scan, error) {
	t := &tracked{pipeline: p}
	err := t.admit(new(auth.CallerFrom(ctx)), req, admission.LocalRead)
	if errors.Is(err, admission.ErrWait) {
		err = t.Wait(ctx)
	}
	return Scan{t}, err
}

// Client names the application that has requested the scan.
func (sc Scan) Client() string { return sc.tracked.Ticket.Client() }

// End ends a scan whose cost is not known.
func (sc Scan) End() { sc.tracked.Ticket.Done(admission.Outcome{At: time.Now()}) }

// Done implements Pending.
func (t *tracked) Done() <-chan struct{} {
	if t.state != admissionGranted {
		return closed
	}
	return t.op.Done()
}

// Finish implements Pending.
func (t *tracked) Finish(cause error) (resp proto.Message, progress Progress, err error) {
	switch t.state {
	case admissionWaiting:
		if cause == nil {
			return nil, NeedsResume, nil
		}
		err = cause
	case admissionGranted:
		resp, progress, err = t.op.Finish(cause)
		if progress == NeedsResume {
			return nil, NeedsResume, nil // the operation has no result to report yet
		}
	case admissionRejected:
		err = t.err
	}
	if !t.reported {
		t.reported = true
		t.report(resp, err)
	}
	return resp, Finished, err
}

// Resume implements Pending.
func (t *tracked) Resume(ctx context.Context) {
	switch t.state {
	case admissionWaiting:
		t.advance(t.Wait(ctx))
	case admissionGranted:
		began := time.Now()
		t.op.Resume(ctx)
		if t.Kind != admission.Write {
			t.reading += time.Since(began)
		}
	case admissionRejected:
		// Another wait could admit a request whose client has received the rejection.
	}
}

// QueuedFor returns the time for which a request has waited for admission.
func QueuedFor(r Pending) (waited time.Duration) {
	if t, ok := r.(*tracked); ok {
		waited, _ = t.Waited()
	}
	return waited
}

func (t *tracked) report(resp proto.Message, err error) {
	var sent *streamed
	if read, ok := t.op.(*pendingRead); ok {
		sent = read.sent
	}
	t.count(resp, sent, err)
	if t.pipeline.auth.Audit != nil && t.Caller.Client.API != auth.NoAPI {
		call := audit.Request{
			Caller: *t.Caller, User: t.User, Message: t.Message, Write: t.Kind == admission.Write,
		}
		if w, ok := t.op.(*pendingWrite); ok && w.revoked != nil {
			call.Revoked = *w.revoked
		}
		t.pipeline.auth.Audit.RecordRequest(call, resp, err)
	}
}

// count charges a finished request to its client. sent, if not nil, describes the pairs that were
// streamed instead of being put in resp.
func (t *tracked) count(resp proto.Message, sent *streamed, err error) {
	p, who, outcome := t.pipeline, t.Caller, admission.Outcome{At: time.Now()}
	_, delayed := t.Waited()
	r := traffic.Request{
		Client: who.Client, Request: t.Message, Size: t.Size, Write: t.Kind == admission.Write,
		Throttled: delayed || err != nil && errors.Is(err, admission.ErrThrottled),
		Failed:    err != nil,
	}
	if err == nil {
		r.Response = resp
		r.Size.Add(traffic.OfResponse(resp))
		outcome.Cost = r.Size.Cost
	}
	var sending time.Duration
	if sent != nil {
		sending = sent.sending
		r.Size.Add(sent.size)
		outcome.Cost = r.Size.Cost
	} else if err == nil && p.cfg.SendRate.Observing() {
		t.observeLatency(outcome.At)
	}
	t.Ticket.Done(outcome)
	if t.User == "" && (who.HasToken || who.HasPassword) {
		t.User = p.auth.UserOf(*who) // the slow path may have verified the credentials
	}
	if who.Client.API != auth.NoAPI && !isProbe(t.Message) {
		r.User = cmp.Or(t.User, who.Client.Certificate)
		r.Elapsed = t.elapsed(outcome.At, sending, err)
		p.cfg.Traffic.Count(outcome.At, &r)
	}
}

// minTimedFailure is the latency from which a failed request counts. Rejections are fast, and would
// hide slow requests in a mean. Timeouts must not be left out.
const minTimedFailure = 100 * time.Millisecond

// elapsed returns the latency of a finished request, or zero if it says nothing about the cluster.
// It leaves out the time spent sending, so that a slow client does not look like a slow database.
func (t *tracked) elapsed(now time.Time, sending time.Duration, err error) traffic.Elapsed {
	if t.Exempt || t.Kind == admission.Renewal || t.Caller.IsInternal() {
		return traffic.Elapsed{}
	}
	admitted, _ := t.Latency(now)
	admitted -= sending
	waited, _ := t.Waited()
	if err != nil && admitted+waited < minTimedFailure {
		return traffic.Elapsed{}
	}
	return traffic.Elapsed{
		Total: admitted + waited, Throttled: waited, Reading: t.reading - sending,
		Quorum: t.quorum, RateLimited: t.RateLimited(),
	}
}

// observeLatency passes the latency of a served request to the rate control of snapshots.
func (t *tracked) observeLatency(now time.Time) {
	signal := snapshotrate.Read
	if t.Kind == admission.Write {
		signal = snapshotrate.Write
	}
	if took, ok := t.Latency(now); ok {
		t.pipeline.cfg.SendRate.Observe(now, signal, took)
	}
}

// isExempt reports whether a request is administration or a health check, which is never queued.
// etcdctl and Kubernetes check an endpoint by reading a key named health.
func isExempt(req proto.Message) bool {
	switch r := req.(type) {
	case *pb.CompactionRequest:
		return true
	case *pb.RangeRequest:
		key := string(r.Key)
		return len(r.RangeEnd) == 0 && (key == "health" || key == "/registry/health" || isProbe(r))
	}
	return false
}

// isProbe reports whether a request is the health probe of "kvorum up".
func isProbe(req proto.Message) bool {
	r, ok := req.(*pb.RangeRequest)
	return ok && r.CountOnly && string(r.Key) == "\x00" && len(r.RangeEnd) == 0
}

// loginCost is the cost of checking a password with bcrypt's default cost, which takes about as
// much CPU as that many small puts.
const loginCost = 1000

// ReportLogin passes a login or logout to the traffic history and the audit log.
func (p *Pipeline) ReportLogin(ctx context.Context, operation, user string, err error) {
	r := &traffic.Request{
		Client: auth.CallerFrom(ctx).Client, Size: traffic.Size{Cost: 1}, Write: true,
		Failed: err != nil, Throttled: errors.Is(err, auth.ErrBusy),
	}
	if err == nil { // anyone can claim a name
		r.User = user
	}
	if operation == "Authenticate" && user != "" && (err == nil || errors.Is(err, auth.ErrFailed)) {
		r.Size.Cost = loginCost
	}
	p.cfg.Traffic.Count(time.Now(), r)
	p.auth.Audit.RecordLogin(ctx, operation, user, err)
}
