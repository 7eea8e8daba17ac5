package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// keyValues is the interface through which a client reads and writes single keys. It is implemented
// by *client.Client and restClient.
type keyValues interface {
	Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error)
	Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error)
	DeleteRange(ctx context.Context, req *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
}

// REST sends Put, Get and Delete requests through Kvorum's REST API. Its clients are spread over
// the endpoints in round-robin order, and fail over to the next endpoint.
type REST struct {
	bases          []string
	user, password string
	http           *http.Client
}

// NewREST returns a REST for the given number of concurrent clients.
func NewREST(config client.Config, clients int) *REST {
	r := &REST{
		user: config.User, password: config.Password,
		http: &http.Client{Transport: &http.Transport{
			TLSClientConfig: config.TLS, MaxIdleConnsPerHost: clients, DisableCompression: true,
		}},
	}
	for _, e := range config.Endpoints {
		if !strings.Contains(e, "://") {
			e = map[bool]string{false: "http://", true: "https://"}[config.TLS != nil] + e
		}
		r.bases = append(r.bases, strings.TrimSuffix(e, "/")+"/kv/")
	}
	return r
}

// errForeign means that a response did not come from Kvorum's REST API.
var errForeign = errors.New("the response has no X-Kvorum-Revision header: --rest requires " +
	"Kvorum's REST API (/kv/)")

// Check returns an error if an endpoint responds but does not serve /kv/, so that the load does not
// start.
func (r *REST) Check(ctx context.Context) error {
	for at, base := range r.bases {
		c := &restClient{r, at}
		_, _, err := c.send(ctx, http.MethodGet, []byte(Top), "", nil)
		if errors.Is(err, errForeign) {
			return usage.Errorf("--rest requires Kvorum's REST API, which is not served at %s: "+
				"omit --rest to use the etcd API", base)
		}
	}
	return nil // the load reports any other error
}

// Close closes idle connections.
func (r *REST) Close() { r.http.CloseIdleConnections() }

// restClient sends requests to the endpoint bases[at] until it fails. It is not safe for concurrent
// use.
type restClient struct {
	*REST
	at int
}

func (r *REST) client(n int) *restClient { return &restClient{r, n % len(r.bases)} }

// Put sends a PUT request.
func (c *restClient) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	h, _, err := c.do(ctx, http.MethodPut, req.Key, "", req.Value)
	if err != nil {
		return nil, err
	}
	return &pb.PutResponse{Header: h.header}, nil
}

// Range sends a GET request for a single key.
func (c *restClient) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	query := ""
	if req.Serializable {
		query = "?stale"
	}
	h, value, err := c.do(ctx, http.MethodGet, req.Key, query, nil)
	if err != nil {
		return nil, err
	}
	resp := &pb.RangeResponse{Header: h.header}
	if h.found {
		resp.Kvs = []*mvccpb.KeyValue{{
			Key: bytes.Clone(req.Key), Value: value, ModRevision: h.modRevision,
		}}
	}
	return resp, nil
}

// DeleteRange sends a DELETE request for a single key. The previous value is not returned.
func (c *restClient) DeleteRange(
	ctx context.Context, req *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	h, _, err := c.do(ctx, http.MethodDelete, req.Key, "", nil)
	if err != nil {
		return nil, err
	}
	return &pb.DeleteRangeResponse{Header: h.header}, nil
}

// responseMeta holds the metadata from a response's headers.
type responseMeta struct {
	header      *pb.ResponseHeader
	modRevision int64
	found       bool
}

// maxErrorBytes limits how much of an error response is included in the error.
const maxErrorBytes = 200

// do tries the endpoints in order until it connects to one.
func (c *restClient) do(
	ctx context.Context, method string, key []byte, query string, value []byte,
) (t responseMeta, body []byte, err error) {
	for range c.bases {
		t, body, err = c.send(ctx, method, key, query, value)
		if !unsent(err) || ctx.Err() != nil {
			break
		}
	}
	return t, body, err
}

// unsent reports whether err is a dial error, in which case the request was not sent.
func unsent(err error) bool {
	dial := (*net.OpError)(nil)
	return errors.As(err, &dial) && dial.Op == "dial"
}

func (c *restClient) send(
	ctx context.Context, method string, key []byte, query string, value []byte,
) (t responseMeta, body []byte, err error) {
	target := c.bases[c.at] + (&url.URL{Path: string(key)}).EscapedPath() + query
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(value))
	if err != nil {
		return t, nil, err
	}
	if c.user != "" {
		req.SetBasicAuth(c.user, c.password)
	}
	resp, err := c.http.Do(req)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
	}
	if err != nil {
		c.at = (c.at + 1) % len(c.bases)
		return t, nil, c.failed(method, err)
	}
	if resp.StatusCode >= http.StatusInternalServerError { // another member may have a quorum
		c.at = (c.at + 1) % len(c.bases)
	}
	t.found = resp.StatusCode != http.StatusNotFound
	if resp.StatusCode >= 300 && t.found {
		text := bytes.TrimSpace(body[:min(len(body), maxErrorBytes)])
		err := fmt.Errorf("%s: %s", resp.Status, text)
		if resp.StatusCode >= 500 && method != http.MethodGet {
			err = fmt.Errorf("%w: %w", err, client.ErrUnknown)
		}
		return t, nil, err
	}
	revision, err := strconv.ParseInt(resp.Header.Get("X-Kvorum-Revision"), 10, 64)
	if err != nil {
		return t, nil, errForeign
	}
	t.header = &pb.ResponseHeader{Revision: revision}
	t.modRevision, _ = strconv.ParseInt(strings.Trim(resp.Header.Get("ETag"), `"`), 10, 64)
	return t, body, nil
}

// failed strips the URL from err, because it contains the key and would prevent grouping equal
// errors.
func (c *restClient) failed(method string, err error) error {
	if wrapped := (*url.Error)(nil); errors.As(err, &wrapped) {
		err = wrapped.Err
	}
	if method == http.MethodGet || unsent(err) {
		return err
	}
	return fmt.Errorf("%w: %w", err, client.ErrUnknown)
}
