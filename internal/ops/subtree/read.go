package subtree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// A page has at most maxPageKeys keys, and fewer if that would exceed about pageBytes. The size
	// of the values is unknown before the first page, so that page is short.
	firstPageKeys = 8
	maxPageKeys   = 1000
	pageBytes     = 4 << 20
	// entryOverheadBytes is counted for each key in addition to its name and value.
	entryOverheadBytes = 128
)

// ErrTooLarge is returned, wrapped, if a subtree exceeds Source.MaxBytes.
var ErrTooLarge = errors.New("the subtree is too large")

// KV is a cluster. *client.Client and *keys.Service implement it.
type KV interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	// Txn is called only with ranges.
	Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	DryRun(context.Context, *keyspb.DryRunRequest) (*keyspb.DryRunResponse, error)
}

// Source reads the subtrees of a cluster.
type Source struct {
	KV KV
	// Streamer, if set, reads all but the first page of a prefix.
	Streamer Streamer
	// AuthEnabled reports whether the cluster may have authentication enabled. Plans require it,
	// and if it is true, they require Accounts.
	AuthEnabled func() bool
	Accounts    Accounts
	// Past is required for a Moment other than the present, and Leases for an undo or a saved plan.
	Past   Past
	Leases Leases
	Limits Limits
	// MaxBytes limits the size of a subtree that is held in memory.
	MaxBytes int64
	// Progress, if set, is called after each page with the number of keys read and their total.
	// Check calls it with the number of keys checked, and no total.
	Progress func(done, total int64)
	// ArchiveProgress, if set, is called while the member reads its archive.
	ArchiveProgress func(doneBytes, totalBytes int64)

	// selectsKeys is UndoOptions.SelectsKeys, while an undo is planned.
	selectsKeys bool
}

// Count returns the current number of keys under prefix.
func (s Source) Count(ctx context.Context, prefix string) (int64, error) {
	from, end := bounds(prefix)
	resp, err := s.KV.Range(ctx, &pb.RangeRequest{Key: from, RangeEnd: end, CountOnly: true})
	return resp.GetCount(), err
}

// read returns the keys under prefix in order, and the revision at which it read them.
func (s Source) read(
	ctx context.Context, prefix string, at Moment,
) (kvs []*mvccpb.KeyValue, revision int64, err error) {
	var sizeBytes int64
	revision, err = s.scan(ctx, prefix, at, func(kv *mvccpb.KeyValue) error {
		kv.Value = retain(at, kv.Value)
		kvs = append(kvs, kv)
		sizeBytes += sizeOf(kv)
		return s.checkSize(sizeBytes, prefix)
	})
	return kvs, revision, err
}

func (s Source) checkSize(sizeBytes int64, prefix string) error {
	if sizeBytes <= s.MaxBytes {
		return nil
	}
	return fmt.Errorf("%w: prefix %q exceeds the limit of %d MiB", ErrTooLarge, prefix,
		s.MaxBytes>>20)
}

// cursor reads the keys under a prefix at one revision, a page at a time.
type cursor struct {
	source Source
	prefix string
	// revision is 0 for the current one, until the first page has been read.
	revision int64
	pages    pager
	// rest holds the remaining keys of the page. from starts the next page, or is nil at the end.
	rest      []*mvccpb.KeyValue
	from, end []byte
	// done is the number of keys that were read, and total that of all keys.
	done, total int64
}

func (s Source) newCursor(prefix string, revision int64) *cursor {
	c := &cursor{source: s, prefix: prefix, revision: revision, pages: pager{limit: firstPageKeys}}
	c.from, c.end = s.bounds(prefix)
	return c
}

// peek returns the current key, or nil at the end and after an error.
func (c *cursor) peek(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(c.rest) == 0 && c.from != nil {
		if err := c.readPage(ctx); err != nil {
			return nil, c.wrap(err)
		}
	}
	if len(c.rest) == 0 {
		return nil, nil
	}
	return c.rest[0], nil
}

func (c *cursor) advance() { c.rest = c.rest[1:] }

func (c *cursor) readPage(ctx context.Context) error {
	page, err := c.source.KV.Range(ctx,
		&pb.RangeRequest{Key: c.from, RangeEnd: c.end, Revision: c.revision, Limit: c.pages.limit})
	if err != nil {
		return err
	}
	c.revision = cmp.Or(c.revision, page.Header.GetRevision())
	c.pages.add(page.Kvs)
	c.total = c.done + page.Count
	c.count(page.Kvs)
	c.rest, c.from = page.Kvs, nil
	if page.More && len(page.Kvs) > 0 {
		c.from = []byte(string(page.Kvs[len(page.Kvs)-1].Key) + "\x00")
	}
	return nil
}

// count reports the progress after a page or a chunk.
func (c *cursor) count(kvs []*mvccpb.KeyValue) {
	c.done += int64(len(kvs))
	if c.source.Progress != nil {
		c.source.Progress(c.done, c.total)
	}
}

// each passes all keys to visit: a page, and then a stream or, without one, further pages.
func (c *cursor) each(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	var visitErr error
	visitAll := func(kvs []*mvccpb.KeyValue) error {
		for i := 0; i < len(kvs) && visitErr == nil; i++ {
			visitErr = visit(kvs[i])
		}
		return visitErr
	}
	for isFirst := true; c.from != nil; isFirst = false {
		if err := c.readPage(ctx); err != nil {
			return c.wrap(err)
		}
		if err := visitAll(c.rest); err != nil {
			return err
		}
		if !isFirst || c.from == nil {
			continue
		}
		rest := &pb.RangeRequest{Key: c.from, RangeEnd: c.end, Revision: c.revision}
		err := c.source.Stream(ctx, rest, func(kvs []*mvccpb.KeyValue) error {
			c.count(kvs)
			return visitAll(kvs)
		})
		switch {
		case visitErr != nil || err == nil:
			return visitErr
		case !errors.Is(err, ErrNoStream):
			return c.wrap(err)
		}
		c.from = rest.Key
	}
	return nil
}

func (c *cursor) wrap(err error) error { return fmt.Errorf("read prefix %q: %w", c.prefix, err) }

// readKeys is like read for a list of keys, and omits those that do not exist. It reads no other
// keys, because they can be large, and the caller may lack the permission.
func (s Source) readKeys(
	ctx context.Context, keys []string, revision int64,
) ([]*mvccpb.KeyValue, int64, error) {
	var kvs []*mvccpb.KeyValue
	pages := pager{limit: firstPageKeys}
	for done := 0; done < len(keys); {
		txn, sizeBytes := &pb.TxnRequest{}, 0
		for _, key := range keys[done:min(len(keys), done+min(int(pages.limit), s.Limits.TxnOps))] {
			sizeBytes += len(key) + opOverheadBytes
			if len(txn.Success) > 0 && sizeBytes > s.Limits.usableBytes() {
				break
			}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
				RequestRange: &pb.RangeRequest{Key: []byte(key), Revision: revision},
			}})
		}
		resp, err := s.KV.Txn(ctx, txn)
		if err != nil {
			return nil, 0, fmt.Errorf("read %s, starting with %q: %w",
				textutil.Pluralize(len(txn.Success), "key"), keys[done], err)
		}
		revision = cmp.Or(revision, resp.Header.GetRevision())
		before := len(kvs)
		for _, op := range resp.Responses {
			kvs = append(kvs, op.GetResponseRange().GetKvs()...)
		}
		if pages.add(kvs[before:]); pages.sizeBytes > s.MaxBytes {
			return nil, 0, fmt.Errorf("%w: the keys to replace exceed the limit of %d MiB",
				ErrTooLarge, s.MaxBytes>>20)
		}
		if done += len(txn.Success); s.Progress != nil {
			s.Progress(int64(done), int64(len(keys)))
		}
	}
	return kvs, revision, nil
}

// pager sums up the size of the pages of a read, and chooses the number of keys in the next page.
type pager struct{ limit, sizeBytes, largest int64 }

func (p *pager) add(page []*mvccpb.KeyValue) {
	for _, kv := range page {
		n := sizeOf(kv)
		p.sizeBytes, p.largest = p.sizeBytes+n, max(p.largest, n)
	}
	p.limit = min(maxPageKeys, 4*p.limit, max(1, pageBytes/max(1, p.largest)))
}

// sizeOf returns the memory of a pair, which may be nil.
func sizeOf(kv *mvccpb.KeyValue) int64 {
	return int64(len(kv.GetKey()) + len(kv.GetValue()) + entryOverheadBytes)
}

// bounds returns the key range that a name selects.
func (s Source) bounds(name string) (from, end []byte) {
	if s.selectsKeys && NamesKey(name) {
		return []byte(name), []byte(name + "\x00")
	}
	return bounds(name)
}

// bounds returns the key range of a prefix, in the form of the etcd API.
func bounds(prefix string) (from, end []byte) {
	from = []byte(prefix)
	if prefix == "" {
		from = []byte{0}
	}
	for strings.HasSuffix(prefix, "\xff") {
		prefix = prefix[:len(prefix)-1]
	}
	if prefix == "" {
		return from, []byte{0}
	}
	end = []byte(prefix)
	end[len(end)-1]++
	return from, end
}
