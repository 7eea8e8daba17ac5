package request

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
)

// Stream reads a valid range in ascending key order, and passes it to send in chunks.
func (p *Pipeline) Stream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) (err error) {
	var sent streamed
	scan, err := p.BeginScan(ctx, req)
	defer func() { scan.tracked.count(nil, &sent, err) }()
	if err != nil {
		return err
	}
	if err := p.local.ReadBarrierAt(ctx, req.Serializable, req.Revision); err != nil {
		return err
	}
	// BeginScan has admitted a local read, but this one may have waited for a quorum.
	scan.tracked.quorum = !req.Serializable
	began := time.Now()
	defer func() { scan.tracked.reading = time.Since(began) }()
	access, check := p.auth.NewStreamAccess(ctx), p.auth.MayExecute(req)
	if err := p.auth.Audit.AllowRead(ctx, "RangeStream", req.Key, req.RangeEnd, func() error {
		return access.Allow(check)
	}); err != nil {
		return err
	}
	return p.cfg.Store.RangeStream(ctx, req, func(resp *pb.RangeStreamResponse) error {
		if r := resp.GetRangeResponse(); r.GetHeader() != nil {
			r.Header = p.local.FillHeader(r.Header)
		}
		if err := access.Recheck(check); err != nil {
			return err
		}
		size := traffic.OfResponse(resp.GetRangeResponse())
		return sent.send(scan, size, func() error { return send(resp) })
	})
}

// Meter admits a stream that a service executes itself, and charges it to its client like a Stream
// of req. stream must pass each response through its Sender.
func (p *Pipeline) Meter(
	ctx context.Context, req *pb.RangeRequest, stream func(Sender) error,
) (err error) {
	var sent streamed
	scan, err := p.BeginScan(ctx, req)
	defer func() { scan.tracked.count(nil, &sent, err) }()
	if err != nil {
		return err
	}
	began := time.Now()
	defer func() { scan.tracked.reading = time.Since(began) }()
	return stream(func(size traffic.Size, send func() error) error {
		return sent.send(scan, size, send)
	})
}

// Sender calls send, which sends one response whose pairs have the given size.
type Sender func(size traffic.Size, send func() error) error

// streamed sums the responses of a stream.
type streamed struct {
	size traffic.Size
	// sending is the time spent in sending them, which depends on how fast the client reads.
	sending time.Duration
}

func (s *streamed) send(scan Scan, size traffic.Size, send func() error) error {
	s.size.Add(size)
	scan.tracked.Yield()
	began := time.Now()
	err := send()
	s.sending += time.Since(began)
	return err
}
