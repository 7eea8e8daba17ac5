package rest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	kvPath = "/kv/"
	// bodyTimeout limits the time to receive a value.
	bodyTimeout = 30 * time.Second
	// maxTimeout is the maximum of the timeout parameter.
	maxTimeout = time.Minute
)

// kvHandler serves /kv/.
type kvHandler struct {
	member  *Member
	watches *admission.Pool
	log     *slog.Logger
}

// call is one parsed request.
type call struct {
	http.ResponseWriter
	request *http.Request
	member  *Member

	key     []byte
	prefix  bool
	after   []byte // nil if not given
	rev     int64
	limit   int64
	stale   bool
	follow  bool
	json    bool
	ifMatch condition
	ifNone  condition
}

func (h *kvHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{ResponseWriter: w, request: r, member: h.member, json: acceptsJSON(r)}
	if err := c.parse(); err != nil {
		c.fail(err)
		return
	}
	if q := r.URL.Query(); q.Has("timeout") {
		s := q.Get("timeout")
		d, err := time.ParseDuration(s)
		if err != nil || d <= 0 || d > maxTimeout {
			c.fail(badRequest("timeout=%s: expected a duration such as 500ms or 5s, at most %v", s,
				maxTimeout))
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), d)
		defer cancel()
		c.request = r.WithContext(ctx)
	}
	var err error
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		w.Header().Add("Vary", "Accept")
		switch {
		case c.follow && r.Method == http.MethodGet:
			err = c.watch(h)
		case c.follow:
			err = badRequest("watch requires the GET method")
		case c.prefix:
			err = c.list()
		default:
			err = c.get()
		}
	case http.MethodPut:
		err = c.put()
	case http.MethodDelete:
		err = c.delete()
	default:
		w.Header().Set("Allow", "GET, HEAD, PUT, DELETE")
		err = &apiError{
			http.StatusMethodNotAllowed, "method_not_allowed",
			r.Method + " is not supported: use GET, HEAD, DELETE, or PUT to write a key",
		}
	}
	if err != nil {
		c.fail(err)
	}
}

// acceptsJSON reports whether the Accept header explicitly lists application/json.
func acceptsJSON(r *http.Request) bool {
	for _, part := range strings.Split(r.Header.Get("Accept"), ",") {
		if kind, _, _ := strings.Cut(part, ";"); strings.TrimSpace(kind) == "application/json" {
			return true
		}
	}
	return false
}

// parse parses the key, the query parameters and the conditional headers. The key is the
// percent-decoded path after /kv/.
func (c *call) parse() error {
	raw := strings.TrimPrefix(c.request.URL.EscapedPath(), kvPath)
	key, err := url.PathUnescape(raw)
	if err != nil {
		return badRequest("invalid key: %v", err)
	}
	c.key = []byte(key)
	q, err := url.ParseQuery(c.request.URL.RawQuery)
	if err != nil {
		return badRequest("invalid query parameters: %v", err)
	}
	if err := checkParameters(c.request); err != nil {
		return err
	}
	if c.prefix, err = flag(q, "prefix"); err != nil {
		return err
	}
	if c.stale, err = flag(q, "stale"); err != nil {
		return err
	}
	if c.follow, err = flag(q, "watch"); err != nil {
		return err
	}
	if c.rev, err = number(q, "rev"); err != nil {
		return err
	}
	if c.limit, err = number(q, "limit"); err != nil {
		return err
	}
	if q.Has("after") {
		if c.after = []byte(q.Get("after")); !c.prefix || c.follow ||
			!bytes.HasPrefix(c.after, c.key) {
			return badRequest("after=%s: requires a prefix listing without watch, and a key that "+
				"starts with the prefix", q.Get("after"))
		}
	}
	if len(c.key) == 0 && !c.prefix {
		return badRequest("key is not provided: use %s<key>, or %s?prefix for all keys", kvPath,
			kvPath)
	}
	if err := c.checkDeleteAll(q); err != nil {
		return err
	}
	if c.ifMatch, err = parseCondition(c.request.Header, "If-Match"); err != nil {
		return err
	}
	c.ifNone, err = parseCondition(c.request.Header, "If-None-Match")
	return err
}

// checkDeleteAll keeps a URL that was built from an unset variable from deleting all keys.
func (c *call) checkDeleteAll(q url.Values) error {
	confirmed, err := flag(q, "all")
	switch deletesAll := len(c.key) == 0 && c.request.Method == http.MethodDelete; {
	case err != nil:
		return err
	case deletesAll && !confirmed:
		return badRequest("the prefix is empty, so nothing was deleted: use %s<prefix>?prefix, or "+
			"%[1]s?prefix&all to delete all keys", kvPath)
	case confirmed && !deletesAll:
		return badRequest("all applies only to DELETE %s?prefix: omit it", kvPath)
	}
	return nil
}

// parameters lists the query parameters.
var parameters = []string{"prefix", "all", "rev", "limit", "after", "stale", "timeout", "watch"}

// emptyInReads lists the parameters that a read accepts as "name=". URL libraries encode a name
// without a value that way, and these cannot make a response incomplete or stale.
var emptyInReads = []string{"prefix", "watch", "after"}

// checkParameters rejects unknown parameters, and empty values, which usually come from an unset
// variable. It reads the raw query, because url.Values does not distinguish "name=" from "name".
func checkParameters(r *http.Request) error {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		name, value, hasValue := strings.Cut(pair, "=")
		name, _ = url.QueryUnescape(name) // the caller has parsed the query
		mayBeEmpty := isRead && slices.Contains(emptyInReads, name)
		switch {
		case pair == "":
		case !slices.Contains(parameters, name):
			return badRequest("unknown parameter %q: expected one of %s", name,
				strings.Join(parameters, ", "))
		case hasValue && value == "" && !mayBeEmpty:
			return badRequest("the parameter %s is empty: specify a value, or omit it", name)
		}
	}
	return nil
}

func flag(q url.Values, name string) (bool, error) {
	if !q.Has(name) {
		return false, nil
	}
	switch q.Get(name) {
	case "", "1", "true":
		return true, nil
	case "0", "false":
		return false, nil
	}
	return false, badRequest("%s=%s: expected true or false", name, q.Get(name))
}

func number(q url.Values, name string) (int64, error) {
	if !q.Has(name) {
		return 0, nil
	}
	n, err := strconv.ParseInt(q.Get(name), 10, 64)
	if err != nil || n < 0 {
		return 0, badRequest("%s=%s: expected a non-negative integer", name, q.Get(name))
	}
	return n, nil
}

func (c *call) get() error {
	resp, err := c.member.Keys.Range(c.request.Context(), &pb.RangeRequest{
		Key: c.key, Revision: c.rev, Serializable: c.stale,
	})
	if err != nil {
		return err
	}
	c.setRevision(resp.Header.Revision)
	if len(resp.Kvs) == 0 {
		if c.ifMatch.given {
			return preconditionFailed
		}
		return &apiError{http.StatusNotFound, "not_found", "no such key"}
	}
	kv := resp.Kvs[0]
	h := c.Header()
	own := tag{kv.ModRevision, c.json}
	h.Set("ETag", own.String())
	h.Set("X-Kvorum-Create-Revision", strconv.FormatInt(kv.CreateRevision, 10))
	h.Set("X-Kvorum-Version", strconv.FormatInt(kv.Version, 10))
	if c.ifMatch.given && !c.ifMatch.any && !c.ifMatch.hasRevision(kv.ModRevision) {
		return preconditionFailed
	}
	if c.ifNone.any || slices.Contains(c.ifNone.tags, own) {
		c.WriteHeader(http.StatusNotModified)
		return nil
	}
	if c.json {
		return c.writeJSON(itemOf(kv))
	}
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(kv.Value)))
	_, _ = c.Write(kv.Value)
	return nil
}

func (c *call) put() error {
	if c.prefix || c.rev != 0 || c.limit != 0 || c.stale || c.follow {
		return badRequest(
			"PUT writes one key and does not accept prefix, rev, limit, stale or watch")
	}
	value, err := readBody(c.ResponseWriter, c.request, c.member)
	if err != nil {
		return err
	}
	put := &pb.PutRequest{Key: c.key, Value: value}
	var revision int64
	compares, err := c.compares()
	if err != nil {
		return err
	}
	if len(compares) > 0 {
		revision, _, err = c.txn(compares, &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: put},
		})
	} else {
		var resp *pb.PutResponse
		if resp, err = c.member.Keys.Put(c.request.Context(), put); err == nil {
			revision = resp.Header.Revision
		}
	}
	if err != nil {
		return err
	}
	c.setRevision(revision)
	c.Header().Set("ETag", tag{revision: revision}.String())
	if c.json {
		return c.writeJSON(map[string]int64{"revision": revision})
	}
	c.WriteHeader(http.StatusNoContent)
	return nil
}

func (c *call) delete() error {
	if c.rev != 0 || c.limit != 0 || c.after != nil || c.stale || c.follow {
		return badRequest("DELETE does not accept rev, limit, after, stale or watch")
	}
	del := &pb.DeleteRangeRequest{Key: c.key}
	if c.prefix {
		del.Key, del.RangeEnd = keyspace.PrefixRange(string(c.key))
	}
	var revision, deleted int64
	compares, err := c.compares()
	switch {
	case err != nil:
	case len(compares) > 0 && c.prefix:
		return badRequest("If-Match and If-None-Match apply to a single key and cannot be " +
			"combined with prefix")
	case len(compares) > 0:
		var r *pb.ResponseOp
		revision, r, err = c.txn(compares, &pb.RequestOp{
			Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del},
		})
		deleted = r.GetResponseDeleteRange().GetDeleted()
	default:
		var resp *pb.DeleteRangeResponse
		if resp, err = c.member.Keys.DeleteRange(c.request.Context(), del); err == nil {
			revision, deleted = resp.Header.Revision, resp.Deleted
		}
	}
	if err != nil {
		return err
	}
	c.setRevision(revision)
	c.Header().Set("X-Kvorum-Deleted", strconv.FormatInt(deleted, 10))
	if deleted == 0 && !c.prefix {
		return &apiError{http.StatusNotFound, "not_found", "no such key"}
	}
	if c.json {
		return c.writeJSON(map[string]int64{"revision": revision, "deleted": deleted})
	}
	c.WriteHeader(http.StatusNoContent)
	return nil
}

// txn executes op if the comparisons hold, and returns the revision and op's response.
func (c *call) txn(compares []*pb.Compare, op *pb.RequestOp) (int64, *pb.ResponseOp, error) {
	resp, err := c.member.Keys.Txn(c.request.Context(), &pb.TxnRequest{
		Compare: compares, Success: []*pb.RequestOp{op},
	})
	if err != nil {
		return 0, nil, err
	}
	c.setRevision(resp.Header.Revision)
	if !resp.Succeeded {
		return 0, nil, preconditionFailed
	}
	return resp.Header.Revision, resp.Responses[0], nil
}

func (c *call) setRevision(rev int64) {
	c.Header().Set("X-Kvorum-Revision", strconv.FormatInt(rev, 10))
}

func (c *call) writeJSON(v any) error {
	c.Header().Set("Content-Type", "application/json")
	_ = terminal.PrintJSON(c, v) // fails only if the client has disconnected
	return nil
}

// readBody reads a value from the request body, subject to size and time limits.
func readBody(w http.ResponseWriter, r *http.Request, m *Member) ([]byte, error) {
	// net/http clears the deadline once the body has been read. The call fails harmlessly without a
	// connection, as in some tests.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, int64(m.Local.MaxRequestBytes())))
	if err == nil {
		return value, nil
	}
	var tooLarge *http.MaxBytesError
	switch {
	case errors.Is(err, budget.ErrExhausted):
		return nil, err
	case errors.As(err, &tooLarge):
		return nil, &apiError{http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("the value is larger than %d bytes: split it, or start the members with "+
				"a larger --max-request-bytes", tooLarge.Limit)}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, &apiError{
			http.StatusRequestTimeout, "slow_body",
			fmt.Sprintf("the request body was not received within %v: nothing was written",
				bodyTimeout),
		}
	}
	return nil, badRequest("failed to read the request body: %v", err)
}

// item is the JSON form of a key-value pair. A key or value that is not valid UTF-8 uses the base64
// field instead.
type item struct {
	Key            *string `json:"key,omitempty"`
	KeyBase64      []byte  `json:"key_base64,omitempty"`
	Value          *string `json:"value,omitempty"`
	ValueBase64    []byte  `json:"value_base64,omitempty"`
	CreateRevision int64   `json:"create_revision"`
	ModRevision    int64   `json:"mod_revision"`
	Version        int64   `json:"version"`
	Lease          int64   `json:"lease,omitempty"`
	// LeaseID is Lease in hexadecimal, as the commands accept it. JavaScript rounds the number.
	LeaseID string `json:"lease_id,omitempty"`
}

func itemOf(kv *mvccpb.KeyValue) item {
	it := item{
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version,
		Lease: kv.Lease,
	}
	if kv.Lease != 0 {
		it.LeaseID = strconv.FormatUint(uint64(kv.Lease), 16)
	}
	it.Key, it.KeyBase64 = textOrBytes(kv.Key)
	it.Value, it.ValueBase64 = textOrBytes(kv.Value)
	return it
}
