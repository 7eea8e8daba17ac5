package source

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/ops/moment"
)

// Connect returns the history of the keys under a prefix in a running Kvorum or etcd. progress is
// called while Kvorum reads its archive.
func Connect(
	ctx context.Context, config client.Config, prefix string,
	progress func(doneBytes, totalBytes int64),
) (Source, error) {
	c, err := client.Open(config)
	if err != nil {
		return nil, err
	}
	k := &kvorum{etcd: etcd{client: c, prefix: prefix}, progress: progress}
	_, err = k.rangeAt(ctx, &pb.RangeRequest{Key: []byte(prefix)}, nil, func(*mvccpb.KeyValue) {})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return &k.etcd, nil
	case err != nil:
		_ = c.Close() // the first error matters
		return nil, fmt.Errorf("failed to read from %s: %w", strings.Join(config.Endpoints, ","),
			err)
	}
	return k, nil
}

// kvorum reads through the service Past, which has the times and the archive.
type kvorum struct {
	etcd
	progress func(doneBytes, totalBytes int64)
}

func (k *kvorum) Revision(ctx context.Context, at moment.Moment) (int64, error) {
	if at.Time.IsZero() {
		return k.etcd.Revision(ctx, at)
	}
	req := requestFor(Prefix(k.prefix))
	req.Limit, req.KeysOnly = 1, true
	return k.rangeAt(ctx, req, at.Message(), func(*mvccpb.KeyValue) {})
}

func (k *kvorum) Read(
	ctx context.Context, revision int64, ranges []Range, want func(string) bool,
	visit func(string, []byte),
) error {
	return readSelected(ranges, want, visit,
		func(req *pb.RangeRequest, each func(*mvccpb.KeyValue)) error {
			_, err := k.rangeAt(ctx, req, &keyspb.Moment{Revision: revision}, each)
			return err
		})
}

func (k *kvorum) rangeAt(
	ctx context.Context, req *pb.RangeRequest, at *keyspb.Moment, visit func(*mvccpb.KeyValue),
) (revision int64, err error) {
	err = k.client.PastRange(ctx, &keyspb.PastRangeRequest{Range: req, At: at},
		func(resp *keyspb.PastRangeResponse) error {
			if resp.Range == nil {
				k.progress(resp.Progress.GetDoneBytes(), resp.Progress.GetTotalBytes())
				return nil
			}
			revision = resp.Revision
			for _, kv := range resp.Range.Kvs {
				visit(kv)
			}
			return nil
		})
	return revision, err
}

func (k *kvorum) Changes(
	ctx context.Context, ranges []Range, since moment.Moment, until int64, visit func(Change),
) (gaps Gaps, err error) {
	for _, r := range ranges {
		gaps = nil // all ranges have the same gaps
		req := &keyspb.ChangesRequest{
			Key: []byte(r.Start), RangeEnd: []byte(r.End),
			Since: since.Message(), Until: &keyspb.Moment{Revision: until},
			MaxValueBytes: math.MaxInt64, WithPrevious: true,
		}
		err := k.client.Changes(ctx, req, func(resp *keyspb.ChangesResponse) error {
			if resp.Progress != nil {
				k.progress(resp.Progress.DoneBytes, resp.Progress.TotalBytes)
			}
			// Revision 1 is the empty store, so a gap up to it hides nothing.
			if gap := resp.Gap; gap.GetLast() > 1 {
				gaps = append(gaps, Gap{First: gap.First, Last: gap.Last, Reason: gap.Reason})
			}
			for _, c := range resp.Changes {
				visit(Change{
					Key:      string(c.Key),
					Revision: c.Revision,
					Time:     parseTime(c.Attribution.GetTime()),
					Previous: c.Previous.GetValue(),
					Value:    c.Value,
				})
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return gaps, nil
}

func requestFor(r Range) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(r.Start), RangeEnd: []byte(r.End)}
}

// readSelected implements Source.Read with scan, which reads one range at the revision. The keys of
// a namespace are scattered, so it lists the keys first, and then reads each run of wanted ones.
func readSelected(
	ranges []Range, want func(string) bool, visit func(string, []byte),
	scan func(*pb.RangeRequest, func(*mvccpb.KeyValue)) error,
) error {
	if want != nil {
		var runs []Range
		for _, r := range ranges {
			req, isInRun := requestFor(r), false
			req.KeysOnly = true
			err := scan(req, func(kv *mvccpb.KeyValue) {
				key := string(kv.Key)
				isWanted := want(key)
				if isWanted && isInRun {
					runs[len(runs)-1].End = Key(key).End
				} else if isWanted {
					runs = append(runs, Key(key))
				}
				isInRun = isWanted
			})
			if err != nil {
				return err
			}
		}
		ranges = runs
	}
	for _, r := range ranges {
		err := scan(requestFor(r), func(kv *mvccpb.KeyValue) {
			visit(string(kv.Key), bytes.Clone(kv.Value))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
