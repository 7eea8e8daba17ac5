package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica/archive"
)

// ErrNoHistory is returned, wrapped, for a moment that neither the store nor the archive has.
var ErrNoHistory = errors.New("that moment is not available")

var errRevisionReused = fmt.Errorf("%w: its revision has been issued again, after a restore "+
	"with --bump-revision 0; restore the archive to that time in another directory", ErrNoHistory)

// noArchive is the reason why a member without an archive lacks the compacted history.
const noArchive = "this member has no --archive"

// PastRange reads keys as of a time or a revision. send must copy the values that it retains.
func (s *Service) PastRange(
	ctx context.Context, req *keyspb.PastRangeRequest, send func(*keyspb.PastRangeResponse) error,
) error {
	read := proto.CloneOf(req.GetRange())
	if read == nil {
		return store.ErrEmptyKey
	}
	read.Revision = req.At.GetRevision()
	if err := command.Check(read); err != nil {
		return err
	}
	s.correctClientClock(req.At)
	millis := req.At.GetUnixMillis()
	caller, err := s.beginPast(ctx, read, func() (err error) {
		if millis != 0 {
			read.Revision, err = revisionAt(ctx, s.Store, selectionOf(read), millis, 0)
		} else if read.Revision <= 0 {
			read.Revision = s.Store.Revision()
		} else if read.Revision > s.Store.Revision() {
			return store.ErrFutureRev
		}
		return err
	})
	read.Serializable = true // beginPast has waited for the revision
	sent := false
	if err == nil {
		err = s.rangeRetained(ctx, read, func(resp *pb.RangeResponse) error {
			sent = true
			return send(&keyspb.PastRangeResponse{Range: resp, Revision: read.Revision})
		})
	}
	early, isEarly := errors.AsType[tooEarlyError](err)
	switch {
	case sent || (!isEarly && !errors.Is(err, store.ErrCompacted)):
		return err
	case s.Archive == nil && isEarly:
		return fmt.Errorf("%w: %w, and %s: specify a later time, or revision %d", ErrNoHistory,
			early, noArchive, early.revision)
	case s.Archive == nil:
		// Scripts search the output of "get --rev" for etcd's text.
		return fmt.Errorf("%w: %s, and %s: specify revision %d or a later one", ErrNoHistory,
			rpctypes.ErrCompacted.Error(), noArchive, s.Store.CompactRevision())
	case !isInKeyOrder(read):
		return fmt.Errorf("%w for a sorted read, because it has been compacted: read in "+
			"ascending key order", ErrNoHistory)
	}
	needed := max(early.revision, s.Store.CompactRevision())
	// Without a time, this is also the current revision if a compaction has overtaken the read.
	at := &keyspb.Moment{Revision: read.Revision, UnixMillis: millis}
	err = s.Requests.Meter(ctx, read, func(metered request.Sender) error {
		return s.rangeArchived(ctx, caller.client, read, at, needed,
			func(resp *keyspb.PastRangeResponse) error {
				if err := caller.recheck(); err != nil {
					return err
				}
				return metered(traffic.OfResponse(resp.Range), func() error { return send(resp) })
			})
	})
	if errors.Is(err, archive.ErrNoSuchState) {
		return fmt.Errorf("%w: it has been compacted, and %w", ErrNoHistory, err)
	}
	return s.hideArchiveError(ctx, err)
}

// pastCaller is the authorized caller of a read of the past.
type pastCaller struct {
	client string // as in Walk
	// recheck must precede each response, because the read can outlast the caller's permission.
	recheck func() error
}

// beginPast authorizes a read of the past, and then calls search as an admitted scan. The result is
// also valid if search has failed.
func (s *Service) beginPast(
	ctx context.Context, read *pb.RangeRequest, search func() error,
) (pastCaller, error) {
	scan, err := s.Requests.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return pastCaller{}, err
	}
	if err := s.Local.ReadBarrierAt(ctx, read.Serializable, read.Revision); err != nil {
		return pastCaller{}, err
	}
	access, check := s.Auth.NewStreamAccess(ctx), s.Auth.MayExecute(read)
	err = s.Auth.Audit.AllowRead(ctx, "Browse", read.Key, read.RangeEnd, func() error {
		return access.Allow(check)
	})
	if err != nil {
		return pastCaller{}, err
	}
	recheck := func() error { return access.Recheck(check) }
	return pastCaller{client: scan.Client(), recheck: recheck}, search()
}

func (s *Service) rangeRetained(
	ctx context.Context, read *pb.RangeRequest, send func(*pb.RangeResponse) error,
) error {
	if isInKeyOrder(read) {
		return s.RangeStream(ctx, read, func(chunk *pb.RangeStreamResponse) error {
			return send(chunk.RangeResponse)
		})
	}
	resp, err := s.Range(ctx, read)
	if err != nil {
		return err
	}
	return send(resp)
}

// rangeArchived reads keys from the archive. The member's store has what follows revision needed.
func (s *Service) rangeArchived(
	ctx context.Context, client string, read *pb.RangeRequest, at *keyspb.Moment, needed int64,
	send func(*keyspb.PastRangeResponse) error,
) error {
	progress := func(p *keyspb.ArchiveProgress) *keyspb.PastRangeResponse {
		return &keyspb.PastRangeResponse{Progress: p}
	}
	var lastSent []byte // a key
	walk := Walk{Client: client, Keys: selectionOf(read), From: pointOf(at)}
	return walkArchive(ctx, s.Archive, walk, progress, send, func(
		ctx context.Context, step Step, send func(*keyspb.PastRangeResponse) error,
	) (done bool, err error) {
		read.Revision, err = locateInStep(ctx, step.Step, walk.Keys, at, needed)
		if err != nil || read.Revision == 0 {
			return false, err
		}
		if read.Revision > step.Revision {
			// An undo that is reviewed by time and applied by revision would write other keys.
			return false, errRevisionReused
		}
		return true, step.Store.RangeStream(ctx, read, func(c *pb.RangeStreamResponse) error {
			chunk := proto.CloneOf(c.RangeResponse) // the store reuses the values
			if chunk.Header != nil {
				chunk.Header = s.Local.FillHeader(nil)
			}
			// If this step fails, a later one must continue the same revision after these keys.
			at = &keyspb.Moment{Revision: read.Revision}
			chunk.Kvs = slices.DeleteFunc(chunk.Kvs,
				func(kv *mvccpb.KeyValue) bool { return bytes.Compare(kv.Key, lastSent) <= 0 })
			if n := len(chunk.Kvs); n > 0 {
				lastSent = bytes.Clone(chunk.Kvs[n-1].Key)
			} else if chunk.Header == nil {
				return nil
			}
			return send(&keyspb.PastRangeResponse{Range: chunk, Revision: read.Revision})
		})
	})
}

func selectionOf(read *pb.RangeRequest) mvcc.Selection {
	return mvcc.Selection{Key: string(read.Key), End: string(read.RangeEnd)}
}

func pointOf(at *keyspb.Moment) archive.Point {
	if at.UnixMillis != 0 {
		return archive.Point{Time: time.UnixMilli(at.UnixMillis)}
	}
	return archive.Point{Label: uint64(at.Revision)}
}
