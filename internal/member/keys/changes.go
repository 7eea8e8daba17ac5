package keys

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// changesResponseBytes is the size after which a response of Changes is sent.
	changesResponseBytes = 256 << 10
	// maxCountedChanges is the highest limit that Changes applies, because it lists that many
	// changes in memory. With a higher one, it skips nothing.
	maxCountedChanges = 100_000
)

// Changes lists the changes of a range of keys between two moments, oldest first. The caller must
// be allowed to read the range.
func (s *Service) Changes(
	ctx context.Context, req *keyspb.ChangesRequest, send func(*keyspb.ChangesResponse) error,
) error {
	read := &pb.RangeRequest{
		Key: req.Key, RangeEnd: req.RangeEnd, Serializable: req.Serializable,
		Revision: req.Until.GetRevision(),
	}
	if err := command.Check(read); err != nil {
		return err
	}
	s.correctClientClock(req.Since, req.Until)
	l := &changeLister{req: req, keys: selectionOf(read)}
	caller, err := s.beginPast(ctx, read, func() error { return l.locate(ctx, s.Store) })
	if err != nil {
		return err
	}
	l.client = caller.client
	return s.Requests.Meter(ctx, read, func(metered request.Sender) error {
		return s.listChanges(ctx, l, func(resp *keyspb.ChangesResponse) error {
			if err := caller.recheck(); err != nil {
				return err
			}
			return metered(sizeOfChanges(resp.Changes), func() error { return send(resp) })
		})
	})
}

// sizeOfChanges counts whole values, which the member has read even if it has cut them off.
func sizeOfChanges(changes []*keyspb.Change) traffic.Size {
	sizeBytes := 0
	for _, c := range changes {
		sizeBytes += len(c.Key) + int(c.ValueBytes) + len(c.Previous.GetValue())
	}
	return traffic.OfPairs(len(changes), sizeBytes)
}

// listChanges runs a lister to its end.
func (s *Service) listChanges(
	ctx context.Context, l *changeLister, send func(*keyspb.ChangesResponse) error,
) (err error) {
	for !l.isDone() {
		compacted := s.Store.CompactRevision()
		if l.next == 0 || l.next <= compacted {
			err = l.listCompacted(ctx, s.Archive, max(compacted, l.untimed), send)
		} else {
			err = l.list(ctx, s.Store, l.last, send)
		}
		// If a compaction has overtaken the list, the next iteration turns to the archive.
		isOvertaken := errors.Is(err, store.ErrCompacted) && s.Store.CompactRevision() > compacted
		if err != nil && !isOvertaken {
			return s.hideArchiveError(ctx, err)
		}
	}
	return send(&keyspb.ChangesResponse{
		More: l.more, CompactRevision: max(s.Store.CompactRevision(), 0),
	})
}

// changeLister lists the changes of one request, from one store after the other.
type changeLister struct {
	req    *keyspb.ChangesRequest
	keys   mvcc.Selection
	client string // as in Walk
	// next and last are the revisions that remain to be listed. next is 0 while the start is a time
	// that only the archive can locate. It may then precede the revisions up to untimed.
	next, last, untimed int64
	// until is the requested end while it is a time that the member's store could not locate, and
	// otherwise 0. last is then only an upper bound.
	until int64
	// sent is the last change that was sent. A store can fail in the middle of a revision.
	sent mvcc.Revision
	// more is ChangesResponse.More.
	more bool
}

func (l *changeLister) isDone() bool { return l.next > l.last }

// locate sets the revisions to list, as far as the member's store can tell.
func (l *changeLister) locate(ctx context.Context, h History) error {
	since, until := l.req.Since, l.req.Until
	retained := max(h.CompactRevision(), 1) + 1
	l.next, l.last = retained, h.Revision()
	switch {
	case until.GetUnixMillis() != 0:
		revision, err := revisionAt(ctx, h, l.keys, until.UnixMillis, 0)
		if early, ok := errors.AsType[tooEarlyError](err); ok {
			revision, l.until = early.revision, until.UnixMillis
		} else if err != nil {
			return err
		}
		l.last = revision
	case until.GetRevision() > l.last:
		return store.ErrFutureRev
	case until.GetRevision() > 0:
		l.last = until.Revision
	}
	switch {
	case since.GetUnixMillis() != 0:
		revision, err := revisionAt(ctx, h, l.keys, since.UnixMillis-1, 0)
		l.next = revision + 1
		if early, ok := errors.AsType[tooEarlyError](err); ok {
			l.next, l.untimed = 0, early.revision
		} else if err != nil {
			return err
		}
	case since.GetRevision() > h.Revision()+1:
		return store.ErrFutureRev
	case since.GetRevision() > 0:
		l.next = max(since.Revision, 2) // revision 1 is the empty store
	}
	if l.req.Limit <= 0 || l.req.Limit > maxCountedChanges {
		return nil
	}
	// One more change shows whether any is skipped.
	from := max(l.next, retained, l.untimed+1)
	found, err := lastChanges(ctx, h, l.keys, from, l.last, int(l.req.Limit)+1)
	if len(found) > int(l.req.Limit) {
		l.next, l.more = found[1].Main, true
	}
	if errors.Is(err, store.ErrCompacted) {
		return nil // nothing is skipped then
	}
	return err
}

// listCompacted lists the changes up to a revision from the archive, and reports those that it
// lacks as gaps. a may be nil.
func (l *changeLister) listCompacted(
	ctx context.Context, a Archive, to int64, send func(*keyspb.ChangesResponse) error,
) error {
	if a == nil {
		return l.skipTo(to, noArchive, send)
	}
	start := &keyspb.Moment{Revision: l.next - 1}
	if l.next == 0 {
		start = &keyspb.Moment{UnixMillis: max(l.req.Since.UnixMillis-1, 1)} // 0 would be no time
	}
	progress := func(p *keyspb.ArchiveProgress) *keyspb.ChangesResponse {
		return &keyspb.ChangesResponse{Progress: p}
	}
	walk := Walk{Client: l.client, Keys: l.keys, From: pointOf(start)}
	err := walkArchive(ctx, a, walk, progress, send, func(
		ctx context.Context, step Step, send func(*keyspb.ChangesResponse) error,
	) (done bool, err error) {
		err = l.listStep(ctx, step, start, to, send)
		return l.isDone() || l.next > to, err
	})
	if errors.Is(err, archive.ErrNoSuchState) {
		return l.skipTo(to, err.Error(), send)
	}
	return err
}

// listStep lists the changes up to revision to that a step of the archive has added.
func (l *changeLister) listStep(
	ctx context.Context, step Step, start *keyspb.Moment, to int64,
	send func(*keyspb.ChangesResponse) error,
) error {
	reason := "the archive has a gap, or a restore has skipped them and may have discarded " +
		"earlier changes"
	if l.sent == (mvcc.Revision{}) {
		reason = "the archive lacks them"
	}
	// The numbers after step.Revision belong to a later step.
	compacted := min(step.Store.CompactRevision(), step.Revision)
	if err := l.locateEndInStep(ctx, step); err != nil {
		return err
	}
	if l.next == 0 {
		revision, err := locateInStep(ctx, step.Step, l.keys, start, to)
		switch {
		case errors.Is(err, store.ErrCompacted) && !step.IsIndex:
			if err := l.skipTo(max(compacted, 1), reason, send); err != nil {
				return err
			}
		case err != nil || revision == 0:
			return err
		default:
			l.next = min(revision, step.Revision) + 1
		}
	}
	if l.next <= compacted {
		if step.IsIndex {
			return store.ErrCompacted
		}
		if err := l.skipTo(compacted, reason, send); err != nil {
			return err
		}
	}
	last, err := l.lastBeforeEnd(ctx, step.Store, min(step.Revision, to))
	if err != nil {
		return err
	}
	return l.listUpTo(ctx, step.Store, last, send)
}

// skipTo reports a gap up to a revision, and continues after it.
func (l *changeLister) skipTo(
	revision int64, reason string, send func(*keyspb.ChangesResponse) error,
) error {
	gap := &keyspb.Gap{First: l.next, Last: min(revision, l.last), Reason: reason}
	l.next = revision + 1
	return send(&keyspb.ChangesResponse{Gap: gap})
}

// list sends the changes up to a revision from a store.
func (l *changeLister) list(
	ctx context.Context, h History, to int64, send func(*keyspb.ChangesResponse) error,
) error {
	if err := l.locateEnd(ctx, h); err != nil {
		return err
	}
	return l.listUpTo(ctx, h, to, send)
}

// listUpTo is like list, for revisions that are known not to be after l.until.
func (l *changeLister) listUpTo(
	ctx context.Context, h History, to int64, send func(*keyspb.ChangesResponse) error,
) error {
	for l.next <= min(to, l.last) {
		changes, next, err := h.Changes(l.keys, l.next, min(to, l.last), changesPerSearch)
		if err != nil {
			return err
		}
		for len(changes) > 0 && !l.isDone() {
			events, n, err := h.Events(changes, changesResponseBytes)
			if err != nil {
				return err
			}
			if err := l.sendEvents(h, events, send); err != nil {
				return err
			}
			changes = changes[n:]
		}
		l.next = next
		if err := context.Cause(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sendEvents omits the events that have been sent.
func (l *changeLister) sendEvents(
	h History, events []mvcc.Event, send func(*keyspb.ChangesResponse) error,
) error {
	resp, sizeBytes := &keyspb.ChangesResponse{}, 0
	var last mvcc.Revision // of the changes in resp
	flush := func() error {
		full := resp
		resp, sizeBytes = &keyspb.ChangesResponse{}, 0
		if len(full.Changes) == 0 {
			return nil
		}
		l.sent = last
		return send(full)
	}
	for _, e := range events {
		if !l.sent.Less(e.Revision) {
			continue
		}
		change, err := l.changeOf(h, e)
		if err != nil {
			return err
		}
		resp.Changes, last = append(resp.Changes, change), e.Revision
		// The events are within the size of a response, but their previous values need not be.
		sizeBytes += len(change.Previous.GetValue())
		if sizeBytes < changesResponseBytes {
			continue
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return flush()
}

func (l *changeLister) changeOf(h History, e mvcc.Event) (c *keyspb.Change, err error) {
	valueBytes := int64(len(e.KV.Value))
	c = &keyspb.Change{
		Key: e.KV.Key, Revision: e.Revision.Main, Deleted: e.Deleted, Version: e.KV.Version,
		Lease: e.KV.Lease, Value: e.KV.Value[:min(valueBytes, max(l.req.MaxValueBytes, 0))],
		ValueBytes: valueBytes, Attribution: attribution.Decode(e.Attribution),
	}
	if l.req.WithPrevious {
		c.Previous, err = h.Previous(e.KV.Key, e.Revision.Main-1)
	}
	return c, err
}
