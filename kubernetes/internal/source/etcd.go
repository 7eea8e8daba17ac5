package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/moment"
)

const (
	// The sizes of a page. An object has at most 1.5 MiB, and a response at most 2 GiB.
	pageValues = 500
	pageKeys   = 20_000
	// progressInterval is how often a watch checks whether it has reached the end of the history.
	progressInterval = 20 * time.Millisecond
)

// etcd reads through etcd's API, which reaches back to the last compaction.
type etcd struct {
	client *client.Client
	prefix string
}

func (e *etcd) Close() error { return e.client.Close() }

func (e *etcd) Revision(ctx context.Context, at moment.Moment) (int64, error) {
	if !at.Time.IsZero() {
		return 0, errNoTimes
	}
	resp, err := e.client.Range(ctx, &pb.RangeRequest{Key: []byte(e.prefix), CountOnly: true})
	if err != nil {
		return 0, err
	}
	return atMost(at.Revision, resp.Header.Revision)
}

// atMost returns a requested revision, or the latest one for 0.
func atMost(requested, latest int64) (int64, error) {
	if requested > latest {
		return 0, fmt.Errorf("revision %d is later than the latest one, %d", requested, latest)
	}
	return cmp.Or(requested, latest), nil
}

func (e *etcd) Read(
	ctx context.Context, revision int64, ranges []Range, want func(string) bool,
	visit func(string, []byte),
) error {
	err := readSelected(ranges, want, visit,
		func(req *pb.RangeRequest, each func(*mvccpb.KeyValue)) error {
			req.Revision, req.Limit = revision, pageValues
			if req.KeysOnly {
				req.Limit = pageKeys
			}
			for {
				resp, err := e.client.Range(ctx, req)
				if err != nil {
					return err
				}
				for _, kv := range resp.Kvs {
					each(kv)
				}
				if !resp.More {
					return nil
				}
				req.Key = []byte(Key(string(resp.Kvs[len(resp.Kvs)-1].Key)).End)
			}
		})
	if rpctypes.ErrorDesc(err) == rpctypes.ErrCompacted.Error() {
		return fmt.Errorf("etcd has compacted revision %d: specify an older --snapshot", revision)
	}
	return err
}

func (e *etcd) Changes(
	ctx context.Context, ranges []Range, since moment.Moment, until int64, visit func(Change),
) (gaps Gaps, err error) {
	first := max(since.Revision, 1) // without times, a duration selects all that etcd has
	// Each watch takes etcd a tenth of a second, so one covers all ranges.
	hull := ranges[0]
	for _, r := range ranges {
		hull = Range{Start: min(hull.Start, r.Start), End: max(hull.End, r.End)}
	}
	hasBegun := false
	for {
		err := e.watch(ctx, hull, first, until, func(c Change) {
			if contains(ranges, c.Key) {
				hasBegun = true
				visit(c)
			}
		})
		compacted, isCompacted := errors.AsType[*client.CompactedError](err)
		switch {
		case !isCompacted:
			return gaps, err
		case hasBegun:
			return nil, errOvertaken
		}
		gaps = Gaps{{Last: compacted.Revision, Reason: "etcd has compacted them"}}
		// The change at that revision has lost its previous value.
		first = max(first, compacted.Revision) + 1
	}
}

var errOvertaken = errors.New("etcd compacted its history during the read: run the command again")

// watch lists the changes of the revisions from first to last.
func (e *etcd) watch(ctx context.Context, r Range, first, last int64, visit func(Change)) error {
	if first > last {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	errDone := errors.New("done")
	err := e.client.Watch(ctx, client.Watch{
		Request: &pb.WatchCreateRequest{
			Key: []byte(r.Start), RangeEnd: []byte(r.End), StartRevision: first, PrevKv: true,
		},
		AskProgress: progressInterval,
		Lost:        func(err error, _ int64) { cancel(err) },
		Progress: func(resp *pb.WatchResponse) error {
			if resp.Header.Revision >= last {
				return errDone
			}
			return nil
		},
		Tell: func(resp *pb.WatchResponse) error {
			for _, event := range resp.Events {
				if event.Kv.ModRevision > last {
					return errDone
				}
				if event.PrevKv == nil && event.Kv.Version != 1 {
					return errOvertaken // the change would look like a creation
				}
				visit(Change{
					Key: string(event.Kv.Key), Revision: event.Kv.ModRevision,
					Previous: event.PrevKv.GetValue(), Value: event.Kv.Value,
				})
			}
			return nil
		},
	})
	if errors.Is(err, errDone) {
		return nil
	}
	return cmp.Or(context.Cause(ctx), err)
}
