package etcd

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/request"
)

const (
	// maxPipelined limits the keep-alives in flight on all streams. A stream may have as many as
	// remain free, and at least minPipelined, so that one that is not read cannot stop the others.
	maxPipelined = 1 << 15
	minPipelined = 64
	// maxSlowKeepAlives limits the goroutines of all streams for keep-alives that must wait, for
	// example for an election. A stream may have as many as remain free, and at least one.
	maxSlowKeepAlives = 2048
)

// leaseServer implements the etcdserverpb.Lease service.
type leaseServer struct {
	pb.UnsafeLeaseServer
	LeaseService
	member *Member
	// pipelined counts the keep-alives in flight on all streams, and slow those that have a
	// goroutine.
	pipelined, slow atomic.Int64
}

type keepAliveStream = grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]

// LeaseKeepAlive starts each request of a stream as soon as it arrives, because a client renews all
// its leases on one stream. Responses are in request order, unless one has been held back for half
// of its lease's TTL: the client would soon give up that lease. The first request that fails closes
// the stream, and the client opens a new one.
func (s *leaseServer) LeaseKeepAlive(stream keepAliveStream) error {
	ctx, cancel := context.WithCancel(stream.Context())
	p := &keepAlivePipeline{leaseServer: s, ctx: ctx, stream: stream, ended: make(chan *keepAlive)}
	defer p.close(cancel)
	requests, failed := make(chan *pb.LeaseKeepAliveRequest), make(chan error, 1)
	go runReceiveKeepAlives(ctx, stream, requests, failed)
	who := auth.CallerFrom(ctx)
	for failed != nil || p.inflight > 0 {
		next := requests
		if p.inflight >= max(minPipelined, maxPipelined-s.pipelined.Load()) {
			next = nil
		}
		select {
		case req := <-next:
			p.begin(who, req)
		case <-p.oldestDone():
			p.finishOldest()
		case k := <-p.ended:
			p.endSlow(k)
		case <-p.overtake:
			p.overtakeSlow()
		case err := <-failed:
			if !errors.Is(err, io.EOF) {
				return err
			}
			failed = nil
		case <-ctx.Done(): // also when a require-leader stream loses the leader
			return ctx.Err()
		}
		if err := p.respond(); err != nil {
			return err
		}
	}
	return nil
}

// runReceiveKeepAlives forwards the requests of a stream to the channel until the stream closes.
func runReceiveKeepAlives(
	ctx context.Context, stream keepAliveStream,
	requests chan<- *pb.LeaseKeepAliveRequest, failed chan<- error,
) {
	for {
		req, err := stream.Recv()
		if err != nil {
			failed <- err
			return
		}
		select {
		case requests <- req:
		case <-ctx.Done():
			return
		}
	}
}

// keepAlive is one request of a stream.
type keepAlive struct {
	pending request.Pending
	// slow is set while a goroutine owns resp and err.
	slow, overtaken bool
	// due is the time until which the response may be held back, or zero if there is no such limit.
	due  time.Time
	resp proto.Message
	err  error
}

// keepAlivePipeline holds the requests in flight on one stream. It belongs to the handler.
type keepAlivePipeline struct {
	*leaseServer
	ctx    context.Context
	stream keepAliveStream

	inflight int64
	begun    []*keepAlive // waiting for their Pending, oldest first
	finished []*keepAlive // waiting for their turn to be sent, or for their goroutine
	// overtake fires at overtakeAt, no later than any held response is due. It may be nil.
	overtake   <-chan time.Time
	overtakeAt time.Time

	slowHere int64
	ended    chan *keepAlive // receives the results of the goroutines
	running  sync.WaitGroup
}

func (p *keepAlivePipeline) begin(who auth.Caller, req *pb.LeaseKeepAliveRequest) {
	p.inflight++
	p.pipelined.Add(1)
	p.begun = append(p.begun, &keepAlive{pending: p.member.Requests.Begin(who, req, nil)})
}

// oldestDone returns the channel after which finishOldest may be called, or nil.
func (p *keepAlivePipeline) oldestDone() <-chan struct{} {
	if len(p.begun) == 0 || p.slowHere >= max(1, maxSlowKeepAlives-p.slow.Load()) {
		return nil
	}
	return p.begun[0].pending.Done()
}

func (p *keepAlivePipeline) finishOldest() {
	k := p.begun[0]
	p.begun[0], p.begun = nil, p.begun[1:]
	p.finished = append(p.finished, k)
	var progress request.Progress
	k.resp, progress, k.err = k.pending.Finish(nil)
	if progress == request.Finished {
		p.hold(k)
		return
	}
	k.slow = true
	p.slowHere++
	p.slow.Add(1)
	p.running.Go(func() {
		k.resp, k.err = p.member.Requests.Wait(p.ctx, k.pending)
		p.slow.Add(-1)
		select {
		case p.ended <- k:
		case <-p.ctx.Done():
		}
	})
}

func (p *keepAlivePipeline) endSlow(k *keepAlive) {
	p.slowHere--
	if k.slow = false; k.overtaken {
		p.finished = slices.Insert(p.finished, 0, k)
	}
	p.hold(k)
}

// hold limits the time for which the response of k waits for earlier ones.
func (p *keepAlivePipeline) hold(k *keepAlive) {
	if resp, _ := k.resp.(*pb.LeaseKeepAliveResponse); p.slowHere > 0 && resp.GetTTL() > 0 {
		k.due = time.Now().Add(time.Duration(resp.TTL) * time.Second / 2)
		p.overtakeBy(k.due)
	}
}

func (p *keepAlivePipeline) overtakeBy(due time.Time) {
	if p.overtake == nil || due.Before(p.overtakeAt) {
		p.overtake, p.overtakeAt = time.After(time.Until(due)), due
	}
}

// overtakeSlow lets the responses that are due pass the slow keep-alives before them.
func (p *keepAlivePipeline) overtakeSlow() {
	p.overtake = nil
	now, passing := time.Now(), false
	for _, k := range slices.Backward(p.finished) {
		switch {
		case k.slow:
			k.overtaken = passing
		case k.due.After(now):
			p.overtakeBy(k.due)
		case !k.due.IsZero():
			passing = true
		}
	}
}

// respond sends the responses that no slow keep-alive holds back.
func (p *keepAlivePipeline) respond() error {
	for ; len(p.finished) > 0; p.finished[0], p.finished = nil, p.finished[1:] {
		k := p.finished[0]
		if k.slow && k.overtaken {
			continue
		}
		if k.slow {
			return nil
		}
		if k.err != nil {
			return Status(k.err)
		}
		if err := p.stream.Send(k.resp.(*pb.LeaseKeepAliveResponse)); err != nil {
			return err
		}
		p.inflight--
		p.pipelined.Add(-1)
	}
	return nil
}

// close abandons the requests in flight.
func (p *keepAlivePipeline) close(cancel context.CancelFunc) {
	cancel()
	for _, k := range p.begun {
		_, _, _ = k.pending.Finish(context.Canceled)
	}
	p.running.Wait()
	p.pipelined.Add(-p.inflight)
}
