package rest

import (
	"bytes"
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	// maxListed and maxListedBytes cap a listing that has a limit parameter. A truncated listing
	// includes the URL of the next page. A listing without a limit returns all keys and is
	// streamed.
	maxListed      = 10_000
	maxListedBytes = 32 << 20
	// listBufferBytes is how much of a listing is encoded before it is written.
	listBufferBytes = 64 << 10
	// A client must read each listPageBytes of a listing within pageWriteTimeout.
	listPageBytes    = 4 << 20
	pageWriteTimeout = 30 * time.Second
)

// listing is the JSON response to ?prefix.
type listing struct {
	Revision int64 `json:"revision"`
	Count    int64 `json:"count"`
	More     bool  `json:"more"`
	// Next is the URL of the next page of a truncated listing.
	Next  string `json:"next,omitempty"`
	Items []item `json:"items"`
}

// list responds with the keys that have the prefix, all read at one revision.
func (c *call) list() error {
	key, end := keyspace.PrefixRange(string(c.key))
	if c.after != nil {
		key = append(slices.Clone(c.after), 0)
	}
	w := &listWriter{call: c, memory: budget.FromContext(c.request.Context()).AdoptStream()}
	defer w.close()
	err := w.run(key, end)
	if !w.hasBegun && c.rev == 0 && errors.Is(err, store.ErrCompacted) {
		// The chosen revision has just been compacted. Any newer revision is equally valid.
		err = w.run(key, end)
	}
	if err != nil && w.hasBegun {
		// The status has been sent, so aborting the connection is the only way to signal that the
		// listing is incomplete.
		panic(http.ErrAbortHandler)
	}
	return err
}

// next returns the URL that continues the listing after a key, at the same revision.
func (c *call) next(last []byte, revision int64) string {
	q := c.request.URL.Query()
	if c.stale {
		q.Set("stale", "true") // Encode would turn "stale" into "stale=", which is rejected
	}
	q.Set("after", string(last))
	q.Set("rev", strconv.FormatInt(revision, 10))
	return (&url.URL{
		Path: c.request.URL.Path, RawPath: c.request.URL.RawPath, RawQuery: q.Encode(),
	}).String()
}

// listWriter writes one listing.
type listWriter struct {
	*call
	buffer   bytes.Buffer
	memory   *budget.Stream // for buffer
	hasBegun bool           // the headers have been set
	hasItems bool
	// pageBytes is the amount that has been written since the write deadline was set.
	pageBytes int
}

// errListFull stops reading once a listing needs no further keys.
var errListFull = errors.New("the listing is full")

func (w *listWriter) run(key, end []byte) error {
	// The revision and the count precede the keys, but a stream reports them only at its end.
	head, err := w.member.Keys.Range(w.request.Context(), &pb.RangeRequest{
		Key: key, RangeEnd: end, Revision: w.rev, Serializable: w.stale, CountOnly: true,
	})
	if err != nil {
		return err
	}
	// This member has applied that revision, so the keys can be read locally.
	req := &pb.RangeRequest{
		Key: key, RangeEnd: end, Revision: cmp.Or(w.rev, head.Header.Revision), Serializable: true,
		Limit: min(w.limit, maxListed),
	}
	out := listing{Revision: head.Header.Revision, Count: head.Count}
	if w.limit > 0 {
		err = w.writeLimited(req, out)
	} else {
		err = w.read(req, func(kvs []*mvccpb.KeyValue) error {
			if !w.hasBegun {
				w.begin(out)
			}
			err := w.writePairs(kvs)
			if err == nil && w.request.Method == http.MethodHead {
				return errListFull // the first chunk gives a short listing its Content-Length
			}
			return err
		})
	}
	if err != nil {
		return err
	}
	if w.json {
		w.buffer.WriteString("]}\n")
	}
	return w.flush()
}

// read passes the pairs of req to visit, in at least one chunk, until visit returns errListFull.
func (w *listWriter) read(req *pb.RangeRequest, visit func([]*mvccpb.KeyValue) error) error {
	err := w.member.Keys.RangeStream(w.request.Context(), req,
		func(resp *pb.RangeStreamResponse) error { return visit(resp.RangeResponse.Kvs) })
	if errors.Is(err, errListFull) {
		return nil
	}
	return err
}

// writeLimited reads all pairs before it writes any, because the headers report a truncation.
func (w *listWriter) writeLimited(req *pb.RangeRequest, out listing) error {
	ctx := w.request.Context()
	var all []*mvccpb.KeyValue
	size := 0
	err := w.read(req, func(kvs []*mvccpb.KeyValue) error {
		if err := budget.FromContext(ctx).Use(ctx, int64(kvBytes(kvs))); err != nil {
			return err
		}
		for _, kv := range kvs {
			kv.Value = bytes.Clone(kv.Value)
		}
		all = append(all, kvs...)
		size += kvBytes(kvs)
		if size >= maxListedBytes {
			return errListFull
		}
		return nil
	})
	if err != nil {
		return err
	}
	out.More = int64(len(all)) < out.Count
	if out.More {
		out.Next = w.next(all[len(all)-1].Key, req.Revision)
		w.Header().Set("X-Kvorum-More", "true")
		w.Header().Set("Link", "<"+out.Next+`>; rel="next"`)
	}
	w.begin(out)
	return w.writePairs(all)
}

// begin sets the headers, and buffers what precedes the first pair.
func (w *listWriter) begin(out listing) {
	w.hasBegun = true
	w.setRevision(out.Revision)
	w.Header().Set("X-Kvorum-Count", strconv.FormatInt(out.Count, 10))
	if !w.json {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		return
	}
	w.Header().Set("Content-Type", "application/json")
	out.Items = []item{}
	_ = terminal.PrintJSON(&w.buffer, out)
	w.buffer.Truncate(w.buffer.Len() - len("]}\n"))
}

func (w *listWriter) writePairs(kvs []*mvccpb.KeyValue) error {
	b := &w.buffer
	for _, kv := range kvs {
		if w.json {
			if w.hasItems {
				b.WriteByte(',')
			}
			_ = terminal.PrintJSON(b, itemOf(kv))
			b.Truncate(b.Len() - len("\n"))
		} else {
			b.Grow(len(kv.Key) + len(kv.Value) + len("\t\n"))
			line := append(appendEscaped(b.AvailableBuffer(), kv.Key), '\t')
			b.Write(append(appendEscaped(line, kv.Value), '\n'))
		}
		w.hasItems = true
		if b.Len() < listBufferBytes {
			continue
		}
		if err := w.flush(); err != nil {
			return err
		}
	}
	return nil
}

func (w *listWriter) flush() error {
	w.memory.GrowTo(int64(w.buffer.Cap()))
	if w.pageBytes == 0 || w.pageBytes >= listPageBytes {
		w.pageBytes = 0
		w.setWriteDeadline(time.Now().Add(pageWriteTimeout))
	}
	w.pageBytes += w.buffer.Len()
	_, err := w.Write(w.buffer.Bytes())
	w.buffer.Reset()
	return err
}

func (w *listWriter) close() {
	w.memory.End()
	w.setWriteDeadline(time.Time{}) // the connection may be reused
}

func (w *listWriter) setWriteDeadline(at time.Time) {
	// This fails harmlessly if there is no connection, as in some tests.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(at)
}

func kvBytes(kvs []*mvccpb.KeyValue) (n int) {
	for _, kv := range kvs {
		n += len(kv.Key) + len(kv.Value)
	}
	return n
}
