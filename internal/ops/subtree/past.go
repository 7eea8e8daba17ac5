package subtree

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/ops/moment"
)

// ErrNoPast is returned, wrapped, by a member that has only etcd's API for the past.
var ErrNoPast = errors.New("the member runs etcd or a release of Kvorum before 0.8.0, which can " +
	"only read at a revision that has not been compacted")

// Past reads the past of a cluster. *client.Client and *keys.Service implement it.
type Past interface {
	PastRange(
		context.Context, *keyspb.PastRangeRequest, func(*keyspb.PastRangeResponse) error,
	) error
	Changes(context.Context, *keyspb.ChangesRequest, func(*keyspb.ChangesResponse) error) error
}

// Moment is a revision or a time.
type Moment = moment.Moment

// retain returns a value that scan has read at m in a form that outlasts the visit.
func retain(m Moment, value []byte) []byte {
	if m.IsZero() {
		return value
	}
	return bytes.Clone(value)
}

// RangeAt passes the responses for a range at a past moment to visit, which must copy the values
// that it retains. It returns the revision of the moment.
func (s Source) RangeAt(
	ctx context.Context, req *pb.RangeRequest, at Moment, visit func(*pb.RangeResponse) error,
) (revision int64, err error) {
	err = s.Past.PastRange(ctx, &keyspb.PastRangeRequest{Range: req, At: at.Message()},
		func(resp *keyspb.PastRangeResponse) error {
			if resp.Range == nil {
				s.reportArchive(resp.Progress)
				return nil
			}
			revision = resp.Revision
			return visit(resp.Range)
		})
	return revision, explainUnimplemented(err)
}

// Changes passes the responses for req to visit, except those that only report progress.
func (s Source) Changes(
	ctx context.Context, req *keyspb.ChangesRequest, visit func(*keyspb.ChangesResponse) error,
) error {
	return explainUnimplemented(s.Past.Changes(ctx, req, func(resp *keyspb.ChangesResponse) error {
		if resp.Progress != nil {
			s.reportArchive(resp.Progress)
			return nil
		}
		return visit(resp)
	}))
}

func (s Source) reportArchive(p *keyspb.ArchiveProgress) {
	if s.ArchiveProgress != nil {
		s.ArchiveProgress(p.GetDoneBytes(), p.GetTotalBytes())
	}
}

// explainUnimplemented recognizes a member without the service. Other requests, such as a sorted
// read of the archive, fail with the same code.
func explainUnimplemented(err error) error {
	s, ok := status.FromError(err)
	if ok && s.Code() == codes.Unimplemented &&
		strings.HasSuffix(s.Message(), keyspb.Past_ServiceDesc.ServiceName) {
		return ErrNoPast
	}
	return err
}

// scan passes the keys under prefix at a moment to visit, in order, and returns its revision. visit
// must copy the values that it retains.
func (s Source) scan(
	ctx context.Context, prefix string, at Moment, visit func(*mvccpb.KeyValue) error,
) (revision int64, err error) {
	if !at.IsZero() {
		from, end := s.bounds(prefix)
		var visitErr error
		revision, err = s.RangeAt(ctx, &pb.RangeRequest{Key: from, RangeEnd: end}, at,
			func(resp *pb.RangeResponse) error {
				for _, kv := range resp.Kvs {
					visitErr = visit(kv)
					if visitErr != nil {
						return visitErr
					}
				}
				return nil
			})
		etcdCanRead := errors.Is(err, ErrNoPast) && at.Time.IsZero()
		if err == nil || visitErr != nil {
			return revision, visitErr
		}
		if !etcdCanRead {
			return 0, fmt.Errorf("read prefix %q: %w", prefix, err)
		}
	}
	keys := s.newCursor(prefix, at.Revision)
	err = keys.each(ctx, visit)
	return keys.revision, err
}
