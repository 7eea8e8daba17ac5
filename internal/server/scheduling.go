package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/server/fairness"
	"github.com/kvorum/kvorum/internal/server/traffic"
)

const (
	// fairnessReport is the kind of report in which members exchange a fairness.Report for a
	// fairness.Reply.
	fairnessReport = "fairness"
	// fairnessTimeout limits such an exchange, and thus the number in flight.
	fairnessTimeout = 500 * time.Millisecond
)

// schedulerNow reads the scheduler's clock.
func (s *Server) schedulerNow() time.Duration { return s.scheduler.Clock(time.Now()) }

// flowCluster returns the fairness.Key.Cluster of the member's clients.
func (s *Server) flowCluster() uint64 {
	if s.cfg.Logical == nil {
		return 0
	}
	return s.cluster
}

// SchedulerStats returns the counters of fair scheduling and rate limits.
func (s *Server) SchedulerStats() fairness.Stats { return s.scheduler.Stats(s.flowCluster()) }

// warnOfUnknownLimitedUsers logs the names in --user-rate-limits that may be mistyped. They cannot
// be rejected, because a name can also be a certificate's, or that of a user who is added later.
func (s *Server) warnOfUnknownLimitedUsers() {
	limits := s.cfg.Fairness.Limits
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if name != auth.Root && s.authorizer.ExistingUser(name) == "" {
			s.cfg.Logger.Warn("--user-rate-limits lists a user that does not exist; check the "+
				"spelling, unless it is the common name of a client certificate", "user", name)
		}
	}
}

// runFairnessReports connects the scheduler to those of the other members. In a logical cluster,
// the root's member does that.
func (s *Server) runFairnessReports(ctx context.Context) {
	if s.cfg.Logical != nil {
		return
	}
	s.ServeReport(fairnessReport, func(query []byte) (any, error) {
		var r fairness.Report
		if err := json.Unmarshal(query, &r); err != nil {
			return nil, err
		}
		return s.scheduler.Receive(s.schedulerNow(), r), nil
	})
	for {
		select {
		case r := <-s.scheduler.Reports():
			s.sendFairnessReport(r)
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) sendFairnessReport(r fairness.Report) {
	if s.FeatureLevel() < 1 {
		return
	}
	query, _ := json.Marshal(r) // cannot fail
	request := wrapperspb.Bytes(append([]byte(fairnessReport+"?"), query...))
	for _, m := range s.store.Members() {
		if m.ID == s.id || m.Pending() {
			continue
		}
		s.tasks.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, fairnessTimeout)
			defer cancel()
			// A lost report does no harm, because the next one follows soon.
			var reply fairness.Reply
			if b, err := s.fetchReport(ctx, m.ID, request); err == nil &&
				json.Unmarshal(b, &reply) == nil {
				s.scheduler.Replied(s.schedulerNow(), reply)
			}
		})
	}
}

// admitStream schedules a range that is streamed, and so does not pass through Begin. The stream
// must call done with its total size.
func (s *Server) admitStream(
	ctx context.Context, req *pb.RangeRequest,
) (done func(traffic.Size, error), err error) {
	who := auth.CallerFrom(ctx)
	user := s.authorizer.UserOf(who)
	size, _ := traffic.OfRequest(req)
	var ticket fairness.Ticket
	// The client sets the pace of a stream, so it does not count as a scan in flight, and its
	// latency is ignored.
	r := fairness.Request{Class: fairness.Read, Cost: size.Cost}
	err = s.scheduler.Admit(s.schedulerNow(), s.flowOf(user, who.Client), r, &ticket)
	if err == nil && ticket.Queued() {
		err = s.scheduler.Wait(ctx, &ticket)
	}
	done = func(sent traffic.Size, err error) {
		size.Add(sent)
		s.scheduler.Done(s.schedulerNow(), &ticket, fairness.Outcome{Cost: size.Cost})
		s.traffic.Count(time.Now(), &traffic.Request{
			Client: who.Client, User: cmp.Or(user, who.Client.Certificate), Request: req,
			Size: size, Failed: err != nil,
			Throttled: ticket.Queued() || errors.Is(err, fairness.ErrThrottled),
		})
	}
	if err != nil {
		done(traffic.Size{}, err)
	}
	return done, err
}

// loginCost is the cost of checking a password with bcrypt's default cost, which takes about as
// much CPU as that many small puts.
const loginCost = 1000

// reportLogin passes a login or logout to the traffic history and the audit log.
func (s *Server) reportLogin(ctx context.Context, operation, user string, err error) {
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
	s.traffic.Count(time.Now(), r)
	s.audit.RecordLogin(ctx, operation, user, err)
}
