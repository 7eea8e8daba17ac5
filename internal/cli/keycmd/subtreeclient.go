package keycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxThrottledTimeouts is the multiple of --timeout for which a throttled request is retried.
	maxThrottledTimeouts = 12
	// maxReadAttempts limits the attempts of a read whose member becomes unavailable.
	maxReadAttempts = 3
	// bufferedBytesPerTimeout is the size of a request for which it gets one more --timeout. Socket
	// buffers and proxies accept a whole request at once, and then hide the progress of its upload.
	bufferedBytesPerTimeout = 128 << 10
)

// subtreeClient sends the many requests of a subtree command. It applies --timeout to the time
// without any traffic, and waits for a rate limit instead of stopping halfway.
type subtreeClient struct {
	conn     *client.Client
	timeout  time.Duration
	timer    *progressTimer
	progress *terminal.Progress
	// onThrottled reports that a request was throttled.
	onThrottled func()
	// endpoints is the number of members that a read can fail over among.
	endpoints int
}

func openSubtreeClient(flags *clientflags.Flags, errOut io.Writer) (c subtreeClient, err error) {
	if err := flags.CheckTimeout(); err != nil {
		return c, err
	}
	cfg, err := flags.Config(flags.List())
	if err != nil {
		return c, err
	}
	c = newSubtreeClient(flags.Timeout, errOut)
	c.endpoints = len(cfg.Endpoints)
	cfg.OnTraffic = c.timer.onTraffic
	if c.conn, err = client.Open(cfg); err != nil {
		return c, usage.Errorf("%w", err)
	}
	return c, nil
}

func newSubtreeClient(timeout time.Duration, errOut io.Writer) subtreeClient {
	progress := terminal.NewProgress(errOut)
	return subtreeClient{nil, timeout, new(progressTimer), progress, sync.OnceFunc(func() {
		progress.End()
		fmt.Fprintln(errOut, progname.Adapt(
			"kvorum: the cluster reports too many requests; retrying"))
	}), 1}
}

func (c subtreeClient) source(ctx context.Context) subtree.Source {
	return subtree.Source{
		KV: c, Streamer: c, Accounts: c, Past: c, Leases: c, MaxBytes: maxSubtreeBytes,
		Limits: subtree.Limits{
			TxnOps: keyspace.DefaultMaxTxnOps, RequestBytes: keyspace.DefaultMaxRequestBytes,
		},
		Progress: func(done, total int64) { c.progress.Show("%d of %d keys read", done, total) },
		ArchiveProgress: func(doneBytes, totalBytes int64) {
			c.progress.Show("reading the archive: %s of at most %s", terminal.Size(doneBytes),
				terminal.Size(totalBytes))
		},
		AuthEnabled: sync.OnceValue(func() bool {
			resp, err := sendAuthRequest(ctx, c, pb.AuthClient.AuthStatus, &pb.AuthStatusRequest{})
			return err != nil || resp.Enabled // the request may require the root role
		}),
	}
}

func (c subtreeClient) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	return sendSubtreeRequest(ctx, c, c.conn.Range, req)
}

func (c subtreeClient) RangeStream(
	ctx context.Context, req *pb.RangeRequest, visit func(*pb.RangeStreamResponse) error,
) error {
	return streamSubtreeRequest(ctx, c, c.conn.RangeStream, req, visit)
}

func (c subtreeClient) write(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	return sendSubtreeRequest(ctx, c, c.conn.Txn, req)
}

// Txn executes a transaction that only reads. The client takes it for a write, so it neither
// retries it nor describes its failure correctly.
func (c subtreeClient) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	for attempt := 1; ; attempt++ {
		resp, err := c.write(ctx, req)
		if !errors.Is(err, client.ErrUnknown) {
			return resp, err
		}
		if status.Code(err) != codes.Unavailable || attempt == maxReadAttempts {
			var cause interface {
				error
				GRPCStatus() *status.Status
			}
			if errors.As(err, &cause) {
				err = cause
			}
			return nil, err
		}
	}
}

func (c subtreeClient) DryRun(
	ctx context.Context, req *keyspb.DryRunRequest,
) (*keyspb.DryRunResponse, error) {
	return sendSubtreeRequest(ctx, c, c.conn.DryRun, req)
}

func (c subtreeClient) KeyHistory(
	ctx context.Context, req *keyspb.HistoryRequest,
) (*keyspb.HistoryResponse, error) {
	return sendSubtreeRequest(ctx, c, c.conn.History, req)
}

func (c subtreeClient) PastRange(
	ctx context.Context, req *keyspb.PastRangeRequest, visit func(*keyspb.PastRangeResponse) error,
) error {
	return resumePastRange(ctx, req, visit, func(
		req *keyspb.PastRangeRequest, visit func(*keyspb.PastRangeResponse) error,
	) error {
		return streamSubtreeRequest(ctx, c, c.conn.PastRange, req, visit)
	})
}

func (c subtreeClient) Changes(
	ctx context.Context, req *keyspb.ChangesRequest, visit func(*keyspb.ChangesResponse) error,
) error {
	return streamSubtreeRequest(ctx, c, c.conn.Changes, req, visit)
}

func (c subtreeClient) LeaseTimeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	send := func(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
		return c.conn.LeaseTimeToLive(ctx, id, req.Keys)
	}
	return sendSubtreeRequest(ctx, c, send, req.ID)
}

func (c subtreeClient) UserList(
	ctx context.Context, req *pb.AuthUserListRequest,
) (*pb.AuthUserListResponse, error) {
	return sendAuthRequest(ctx, c, pb.AuthClient.UserList, req)
}

func (c subtreeClient) UserGet(
	ctx context.Context, req *pb.AuthUserGetRequest,
) (*pb.AuthUserGetResponse, error) {
	return sendAuthRequest(ctx, c, pb.AuthClient.UserGet, req)
}

func (c subtreeClient) RoleGet(
	ctx context.Context, req *pb.AuthRoleGetRequest,
) (*pb.AuthRoleGetResponse, error) {
	return sendAuthRequest(ctx, c, pb.AuthClient.RoleGet, req)
}

func sendAuthRequest[Req, Resp any](
	ctx context.Context, c subtreeClient,
	call func(pb.AuthClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (Resp, error) {
	return sendSubtreeRequest(ctx, c, func(ctx context.Context, req Req) (Resp, error) {
		return client.AuthRequest(ctx, c.conn, call, req)
	}, req)
}

// streamSubtreeRequest is sendSubtreeRequest for a stream. It never repeats a response.
func streamSubtreeRequest[Req, Resp any](
	ctx context.Context, c subtreeClient,
	stream func(context.Context, Req, func(Resp) error) error, req Req, visit func(Resp) error,
) error {
	var laterErr error // an error after the first response, which must not cause a retry
	_, err := sendSubtreeRequest(ctx, c, func(ctx context.Context, req Req) (bool, error) {
		received := false
		err := stream(ctx, req, func(resp Resp) error {
			received = true
			// This also counts as traffic, which the connection does not report at its start.
			return c.timer.pauseDuring(func() error { return visit(resp) })
		})
		if received {
			laterErr, err = err, nil
		}
		return received, err
	}, req)
	return cmp.Or(err, laterErr)
}

// sendSubtreeRequest retries a throttled request, which was not applied. It also repeats the
// continuation of a read on the other members if one hangs.
func sendSubtreeRequest[Req, Resp any](
	ctx context.Context, c subtreeClient, send func(context.Context, Req) (Resp, error), req Req,
) (Resp, error) {
	backoff := wait.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	timeout := c.timeout
	if m, ok := any(req).(proto.Message); ok {
		timeout = max(timeout, timeout*time.Duration(1+proto.Size(m)/bufferedBytesPerTimeout))
	}
	untried := c.endpoints - 1
	for start := time.Now(); ; {
		attempt, cancel := c.timer.withTimeout(ctx, timeout)
		resp, err := send(attempt, req)
		cancel()
		if untried > 0 && isTimeout(ctx, err) && readsFixedRevision(req) {
			untried-- // the client starts with the next member after a timeout
			continue
		}
		if !errhint.Same(err, rpctypes.ErrGRPCRequestTooManyRequests) ||
			time.Since(start)/maxThrottledTimeouts > c.timeout {
			return resp, err
		}
		if c.onThrottled(); !backoff.Wait(ctx) {
			return resp, err
		}
	}
}
