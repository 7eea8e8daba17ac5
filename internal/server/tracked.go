package server

import (
	"context"
	"errors"
	"net/netip"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/server/audit"
	"github.com/kvorum/kvorum/internal/server/fairness"
	"github.com/kvorum/kvorum/internal/server/snapshotrate"
	"github.com/kvorum/kvorum/internal/server/traffic"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica"
)

// operation is a PendingRequest that does nothing until start is called.
type operation interface {
	PendingRequest
	start()
}

// tracked is a client's request. It starts its operation when the scheduler admits it, and reports
// the result to the scheduler, the traffic history and the audit log.
type tracked struct {
	server *Server
	op     operation
	who    *auth.Caller
	req    proto.Message
	user   string // "" if the caller has not been authenticated
	size   traffic.Size
	ticket fairness.Ticket
	claim  *leaseClaim // nil unless the request is a lease grant
	// err is ErrSlow while the request is queued, or the reason why it was rejected. It is nil once
	// the operation has started.
	err             error
	queuedFor       time.Duration
	write, finished bool
}

// trackWrite, trackRead and trackKeepAlive allocate the operation together with its tracked.

func (s *Server) trackWrite(who auth.Caller, req proto.Message, sent []byte) *tracked {
	r := &struct {
		tracked
		op pendingWrite
	}{op: pendingWrite{server: s, who: who, req: req, sent: sent}}
	return r.begin(s, &r.op, &r.op.who, req, fairness.Write)
}

func (s *Server) trackRead(who auth.Caller, req proto.Message, serializable bool) *tracked {
	r := &struct {
		tracked
		op pendingRead
	}{op: pendingRead{server: s, who: who, req: req, serializable: serializable}}
	class := fairness.Read
	if serializable {
		class = fairness.LocalRead
	}
	return r.begin(s, &r.op, &r.op.who, req, class)
}

func (s *Server) trackKeepAlive(who auth.Caller, req *pb.LeaseKeepAliveRequest) *tracked {
	r := &struct {
		tracked
		op pendingKeepAlive
	}{op: pendingKeepAlive{server: s, who: who, resp: &pb.LeaseKeepAliveResponse{ID: req.ID}}}
	return r.begin(s, &r.op, &r.op.who, req, fairness.Renewal)
}

func (t *tracked) begin(
	s *Server, op operation, who *auth.Caller, req proto.Message, class fairness.Class,
) *tracked {
	t.server, t.op, t.who, t.req, t.write = s, op, who, req, class == fairness.Write
	if who.Client.API == auth.NoAPI { // the member itself
		t.finished = true
		op.start()
		return t
	}
	t.user = s.authorizer.UserOf(*who)
	r := fairness.Request{Class: class, Exempt: isExempt(req)}
	t.size, r.Scan = traffic.OfRequest(req)
	r.Cost, r.Bytes = t.size.Cost, t.size.Bytes
	t.err = s.audit.Admit(req, t.write)
	flow := s.flowOf(t.user, who.Client)
	if grant, ok := req.(*pb.LeaseGrantRequest); ok && t.err == nil {
		t.claim, t.err = s.leaseShares.acquire(flow, lease.ID(grant.ID), s.store.LeaseCount())
	}
	if t.err == nil {
		t.err = s.scheduler.Admit(s.schedulerNow(), flow, r, &t.ticket)
	}
	switch {
	case t.err != nil:
	case t.ticket.Queued():
		t.err = ErrSlow
	default:
		op.start()
	}
	return t
}

// Done implements PendingRequest.
func (t *tracked) Done() <-chan struct{} {
	if t.err != nil {
		return closed
	}
	return t.op.Done()
}

// Finish implements PendingRequest.
func (t *tracked) Finish(cause error) (resp proto.Message, err error) {
	switch err = t.err; {
	case err == nil:
		resp, err = t.op.Finish(cause)
	case cause != nil && errors.Is(err, ErrSlow):
		err = cause
	}
	if !t.finished && (err == nil || !errors.Is(err, ErrSlow)) {
		t.finished = true
		t.report(resp, err)
	}
	return resp, err
}

// Resume implements PendingRequest.
func (t *tracked) Resume(ctx context.Context) {
	if t.err == nil {
		t.op.Resume(ctx)
		return
	}
	began := time.Now()
	if t.err = t.server.scheduler.Wait(ctx, &t.ticket); t.err == nil {
		t.op.start()
	}
	t.queuedFor = time.Since(began)
}

// QueuedFor returns the time for which fair scheduling or a rate limit has delayed a request.
func QueuedFor(r PendingRequest) time.Duration {
	if t, ok := r.(*tracked); ok {
		return t.queuedFor
	}
	return 0
}

func (t *tracked) report(resp proto.Message, err error) {
	s, now := t.server, time.Now()
	if t.claim != nil {
		s.leaseShares.finish(t.claim, err == nil)
	}
	if t.user == "" && (t.who.HasToken || t.who.HasPassword) {
		t.user = s.authorizer.UserOf(*t.who) // the slow path may have verified the credentials
	}
	r := traffic.Request{
		Client: t.who.Client, User: t.user, Request: t.req, Size: t.size, Write: t.write,
		Throttled: t.ticket.Queued() || err != nil && errors.Is(err, fairness.ErrThrottled),
		Failed:    err != nil,
	}
	if r.User == "" {
		r.User = r.Client.Certificate
	}
	var outcome fairness.Outcome
	if err == nil {
		r.Response = resp
		r.Size.Add(traffic.OfResponse(resp))
		outcome = fairness.Outcome{Served: true, Cost: r.Size.Cost}
	} else {
		outcome.Overloaded = errors.Is(err, replica.ErrOverloaded) ||
			errors.Is(err, budget.ErrExhausted)
	}
	if read, ok := t.op.(*pendingRead); ok && read.streamed != nil {
		r.Size.Add(*read.streamed)
		outcome = fairness.Outcome{Cost: r.Size.Cost} // the latency depends on the client's pace
	}
	if s.sendRate.Observing() && outcome.Served {
		t.observeLatency(now)
	}
	s.scheduler.Done(s.scheduler.Clock(now), &t.ticket, outcome)
	if !isProbe(t.req) {
		s.traffic.Count(now, &r)
	}
	if s.audit != nil {
		call := audit.Request{Caller: *t.who, User: t.user, Message: t.req, Write: t.write}
		if w, ok := t.op.(*pendingWrite); ok && w.revoked != nil {
			call.Revoked = *w.revoked
		}
		s.audit.RecordRequest(call, resp, err)
	}
}

// observeLatency passes the latency of a served request to the rate control of snapshots.
func (t *tracked) observeLatency(now time.Time) {
	signal := snapshotrate.Read
	if t.write {
		signal = snapshotrate.Write
	}
	if took, ok := t.ticket.Latency(t.server.scheduler.Clock(now)); ok {
		t.server.sendRate.Observe(now, signal, took)
	}
}

// flowOf returns the flow that a request is charged to: its user, or else its certificate name, or
// else its host. A connection is not a flow, because one application can load its connections very
// unequally: kube-apiserver would have its pod writes throttled for the sake of its own events.
func (s *Server) flowOf(user string, c auth.Client) fairness.Key {
	key := fairness.Key{Cluster: s.flowCluster()}
	switch {
	case user != "":
		key.User = user
	case c.Certificate != "":
		key.User = c.Certificate
	case c.API == auth.Embedded:
		key.API = uint8(c.API)
	default:
		key.Addr = netip.AddrPortFrom(c.Addr.Addr(), 0)
	}
	return key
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
