package cdc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// pageBytes is the approximate size of one page of a full state (a dump of all keys).
	pageBytes = 1 << 20
	// firstPageKeys is the limit of the first page, when the size of the values is unknown.
	firstPageKeys, maxPageKeys = 16, 10_000
	// retryDelay is the delay after a failed request.
	retryDelay = 500 * time.Millisecond
)

// source watches a range of keys and puts its changes into the backlog. Its fields are owned by the
// goroutine that calls run.
type source struct {
	client   *client.Client
	timeout  time.Duration // per request
	key, end []byte
	// progressInterval is how often a watch progress notification is requested. If it is 0, none is
	// requested, and only the cluster's periodic notifications arrive.
	progressInterval time.Duration
	out              *backlog
	// archive supplies compacted changes. It is nil if there is no archive.
	archive Archive
	// note prints a message, and show updates the progress line.
	note, show func(format string, args ...any)

	cluster      uint64 // ID of the cluster that the revisions belong to
	next         int64  // first revision that has not been emitted
	newest       int64  // the cluster's revision when the source was created
	lastProgress int64  // revision of the last progress line
	// lastProgressAt is the time of the last progress line.
	lastProgressAt time.Time
	// resync is the reason why a full state must precede the next change, or "" if none is needed.
	resync string
}

// The reasons for sending a full state, which is a dump of all keys that replaces the consumer's
// data.
const (
	compactedReason  = "compacted"  // the changes are no longer available
	replacedReason   = "replaced"   // the cluster's history differs from the consumer's
	unfinishedReason = "unfinished" // the file ends in the middle of a full state
)

// errReplaced ends a watch when the cluster's revision history has been replaced, as by a restore
// from a backup.
var errReplaced = client.ErrRolledBack

// run fills the backlog, starting at s.next, until ctx is canceled or a permanent error occurs.
func (s *source) run(ctx context.Context) error {
	if s.archive != nil { // report a wrong key now, not weeks later when the archive is needed
		// an unavailable archive must not block the feed
		loadCtx, cancel := context.WithTimeout(ctx, s.timeout)
		err := s.archive.CheckKey(loadCtx)
		cancel()
		if err != nil {
			return err
		}
	}
	for {
		err := s.follow(ctx)
		compacted := (*client.CompactedError)(nil)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &compacted), isCompacted(err):
			if s.archive != nil && s.resync == "" && compacted != nil {
				if ok, err := s.archive.Emit(ctx, s.feed(), compacted.Revision); err != nil {
					return err
				} else if ok {
					continue
				}
			}
			s.resync = cmp.Or(s.resync, compactedReason)
			s.note("changes from revision %d onward have been compacted; "+
				"sending the full state instead",
				s.next)
		case isRetryable(err):
			s.note("%v; retrying", err)
			if !wait.For(ctx, retryDelay) {
				return ctx.Err()
			}
		default:
			return err
		}
	}
}

// isCompacted reports whether err means that the requested revision has been compacted.
func isCompacted(err error) bool {
	return errors.Is(err, rpctypes.ErrCompacted) || status.Code(err) == codes.OutOfRange
}

// follow emits a full state if one is needed, and then watches for changes.
func (s *source) follow(ctx context.Context) error {
	if s.resync != "" {
		if err := s.emitState(ctx); err != nil {
			return err
		}
		s.resync = ""
	}
	request := &pb.WatchCreateRequest{
		Key: s.key, RangeEnd: s.end, StartRevision: s.next, PrevKv: true,
	}
	keyspb.RequestAttribution(request)
	return s.client.Watch(ctx, client.Watch{
		Request:  request,
		Observed: s.next - 1,
		Created: func(header *pb.ResponseHeader) error {
			if id := header.GetClusterId(); id != 0 && id != s.cluster {
				return errReplaced
			}
			return nil
		},
		Tell: func(resp *pb.WatchResponse) error { return s.emitResponse(ctx, resp) },
		Progress: func(resp *pb.WatchResponse) error {
			return s.handleProgress(ctx,
				resp.Header)
		},
		AskProgress:   s.progressInterval,
		AnswerTimeout: s.timeout,
		Lost: func(err error, next int64) {
			s.note("%v; resuming from revision %d on the next member", err, next)
		},
	})
}

// emitResponse emits one chunk per revision. A watch response contains only whole revisions.
func (s *source) emitResponse(ctx context.Context, resp *pb.WatchResponse) error {
	if resp.Header.GetClusterId() != s.cluster {
		return errReplaced
	}
	return s.emitEvents(ctx, resp.Events)
}

func (s *source) emitEvents(ctx context.Context, events []*mvccpb.Event) error {
	for len(events) > 0 {
		revision, n := events[0].Kv.ModRevision, 1
		for n < len(events) && events[n].Kv.ModRevision == revision {
			n++
		}
		if err := s.emitRevision(ctx, events[:n]); err != nil {
			return err
		}
		s.next, events = revision+1, events[n:]
	}
	return nil
}

func (s *source) emitRevision(ctx context.Context, events []*mvccpb.Event) error {
	var lines []line
	for _, e := range events {
		if !bytes.HasPrefix(e.Kv.Key, []byte(keyPrefix)) {
			lines = append(lines, changeLine(e))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	lines[len(lines)-1].Last = true
	return s.out.put(ctx, chunk{
		lines: encode(lines...), done: lines[0].Revision, changes: true,
	})
}

// hasOrderedProgress reports whether a server of the given version sends a requested progress
// notification only after the events that it covers. etcd before 3.4.25 and 3.5.8 may send it
// earlier (etcd issue 15220).
func hasOrderedProgress(version string) bool {
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		return false
	}
	switch {
	case major != 3 || minor > 5:
		return major >= 3
	case minor == 5:
		return patch >= 8
	}
	return minor == 4 && patch >= 25
}

// handleProgress handles a watch progress notification.
func (s *source) handleProgress(ctx context.Context, header *pb.ResponseHeader) error {
	revision := header.GetRevision()
	if header.GetClusterId() != s.cluster {
		return errReplaced
	}
	if revision < s.next-1 {
		return s.checkRollback(ctx)
	}
	s.next = revision + 1
	return s.emitProgress(ctx, revision)
}

// emitProgress emits a progress line for revision, unless one was already emitted. While history is
// scanned, it emits one per progressInterval, so that an interrupted scan can resume.
func (s *source) emitProgress(ctx context.Context, revision int64) error {
	if revision <= s.lastProgress {
		return nil
	}
	if revision < s.newest {
		s.show("no matching changes up to revision %d of %d", revision, s.newest)
		if time.Since(s.lastProgressAt) < s.progressInterval {
			return nil
		}
	}
	s.lastProgress, s.lastProgressAt = revision, time.Now()
	return s.out.put(ctx, chunk{lines: encode(s.progressLine(revision)), done: revision})
}

func (s *source) progressLine(revision int64) line {
	return line{Type: lineProgress, Revision: revision, ClusterID: s.clusterID()}
}

// clusterID returns the cluster ID in hexadecimal, as it appears in lines and positions.
func (s *source) clusterID() string { return fmt.Sprintf("%x", s.cluster) }

// isForeign reports whether the given lines came from another cluster or another revision history.
// Clusters with the same peer URLs have the same ID, so it also compares the last keys with the
// cluster's keys at that revision.
func (s *source) isForeign(ctx context.Context, revision int64, t tail) (bool, error) {
	if t.cluster != "" && t.cluster != s.clusterID() || revision > s.newest {
		return true, nil
	}
	for _, l := range t.latest {
		if !s.inRange(l.key()) {
			continue // the line was written with a different --prefix
		}
		resp, err := s.page(ctx, &pb.RangeRequest{Key: l.key(), Revision: revision})
		if isCompacted(err) {
			return false, nil // cannot be verified; the next changes are usually compacted too
		}
		if err != nil || !l.matches(resp.Kvs) {
			return err == nil, err
		}
	}
	return false, nil
}

// checkRollback returns errReplaced if the whole cluster, not just one member, is behind the
// revisions that were already emitted.
func (s *source) checkRollback(ctx context.Context) error {
	resp, err := s.page(ctx, &pb.RangeRequest{Key: s.key, RangeEnd: s.end, CountOnly: true})
	if err == nil && resp.Header.Revision < s.next-1 {
		return errReplaced
	}
	return nil // the watch reports any other error
}

// emitState emits the cluster's current state. If that revision is compacted in the meantime, run
// starts over.
func (s *source) emitState(ctx context.Context) error {
	return s.emitStateFrom(ctx, s.resync, s.page)
}

// emitStateFrom emits all keys at a single revision, the latest that page can read.
func (s *source) emitStateFrom(
	ctx context.Context, reason string,
	page func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error),
) error {
	request := &pb.RangeRequest{Key: s.key, RangeEnd: s.end, Limit: firstPageKeys}
	keys := int64(0)
	for {
		resp, err := page(ctx, request)
		if status.Code(err) == codes.ResourceExhausted && request.Limit > 1 {
			request.Limit /= 2 // the values are larger than those of the previous page
			continue
		}
		if err != nil {
			return fmt.Errorf("failed to read the full state: %w", err)
		}
		if resp.Header.ClusterId != s.cluster {
			return errReplaced
		}
		var lines []line
		if request.Revision == 0 {
			request.Revision = resp.Header.Revision
			lines = append(lines, line{
				Type: lineState, Revision: request.Revision, Reason: reason,
			})
		}
		sizeBytes := 1
		for _, kv := range resp.Kvs {
			sizeBytes += len(kv.Key) + len(kv.Value)
			if !bytes.HasPrefix(kv.Key, []byte(keyPrefix)) {
				l := line{Type: lineKey, Revision: request.Revision}
				l.setKey(kv)
				lines, keys = append(lines, l), keys+1
			}
		}
		p := chunk{changes: true, resync: s.resync}
		if !resp.More {
			p.done = request.Revision
			lines = append(lines, line{Type: lineStateEnd, Revision: p.done, Keys: &keys})
		}
		p.lines = encode(lines...)
		if err := s.out.put(ctx, p); err != nil {
			return err
		}
		if !resp.More {
			s.next, s.lastProgress = p.done+1, p.done
			return nil
		}
		request.Key = append(bytes.Clone(resp.Kvs[len(resp.Kvs)-1].Key), 0)
		// Grow gradually: small values so far do not predict the next ones.
		fits := max(int64(len(resp.Kvs)*pageBytes/sizeBytes), 1)
		request.Limit = min(fits, 2*request.Limit, maxPageKeys)
	}
}

func (s *source) page(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	return s.client.Range(ctx, r)
}

// isRetryable reports whether a request that failed with err may succeed if it is retried.
func isRetryable(err error) bool {
	if errors.Is(err, client.ErrUnknown) || errors.Is(err, client.ErrUnreachable) {
		return true
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
		return true
	}
	return false
}

// inRange reports whether key is in the watched range.
func (s *source) inRange(key []byte) bool {
	toEnd := len(s.end) == 1 && s.end[0] == 0
	return bytes.Compare(key, s.key) >= 0 && (toEnd || bytes.Compare(key, s.end) < 0)
}
