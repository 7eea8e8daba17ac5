package etcdpeer

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Errors that a peer returns. Their texts are etcd's.
var (
	ErrLeaseNotFound   = errors.New("lease not found")
	ErrMemberNotFound  = errors.New("membership: ID not found")
	ErrNotLearner      = errors.New("membership: can only promote a learner member")
	ErrLearnerNotReady = errors.New("etcdserver: can only promote a learner member which is in " +
		"sync with leader")
)

var errNoTLS = errors.New(
	"the peer URL requires TLS, but this member has no peer TLS configuration")

const (
	// maxResponseBytes limits a response, except for the keys of a lease.
	maxResponseBytes = 1 << 20
	// maxLeaseResponseBytes limits a response with the keys of a lease, as in etcd.
	maxLeaseResponseBytes = 100 << 20
	// maxHeaderBytes limits the headers of a response.
	maxHeaderBytes = 64 << 10
	// maxIdleConnections limits the idle connections to one peer.
	maxIdleConnections = 64
	// idleTimeout is shorter than ioTimeout, after which etcd closes an idle connection.
	idleTimeout = 3 * time.Second
	// socketSuffix marks a host name that is the hex-encoded path of a Unix socket.
	socketSuffix = ".unix-socket.invalid"
)

// Client sends requests to peer URLs. It does not retry, and the caller's context sets the timeout.
// It is safe for concurrent use.
type Client struct {
	// WrapTLS, if set before the first request, may replace each HTTP connection after its TLS
	// handshake.
	WrapTLS func(net.Conn, tls.ConnectionState) net.Conn

	tls    func() *tls.Config
	dialer net.Dialer
	http   *http.Transport
}

// NewClient creates a client. config returns the TLS configuration for each new connection. It may
// be nil if no peer URL uses TLS.
func NewClient(config func() *tls.Config, dialer net.Dialer) *Client {
	c := &Client{tls: config, dialer: dialer}
	c.http = &http.Transport{
		DialContext: c.dial, DialTLSContext: c.dialTLS, DisableCompression: true,
		MaxIdleConnsPerHost: maxIdleConnections, IdleConnTimeout: idleTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
	return c
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Members returns the cluster ID and the members that a peer reports.
func (c *Client) Members(ctx context.Context, peerURL string) (uint64, []etcdsnap.Member, error) {
	r, err := c.get(ctx, peerURL, membersPath)
	if err != nil {
		return 0, nil, err
	}
	members, err := r.members()
	if err != nil {
		return 0, nil, err
	}
	cluster, err := parseID(r.header.Get(clusterHeader))
	if err != nil {
		return 0, nil, fmt.Errorf("%s returned no cluster ID: check that it is a peer URL", r.url)
	}
	return cluster, members, nil
}

// PromoteMember requests that the leader promote a learner, and returns the new member list. token
// is the caller's authentication token, or empty.
func (c *Client) PromoteMember(
	ctx context.Context, peerURL string, id uint64, token string,
) ([]etcdsnap.Member, error) {
	req, err := newRequest(ctx, http.MethodPost, peerURL,
		promotePath+strconv.FormatUint(id, 10), nil)
	if err != nil {
		return nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", token)
	}
	r, err := c.do(req, maxResponseBytes)
	if err != nil {
		return nil, err
	}
	for _, known := range []error{ErrMemberNotFound, ErrLearnerNotReady, ErrNotLearner} {
		if r.is(known) {
			return nil, known
		}
	}
	return r.members()
}

// RenewLease renews a lease on the leader and returns its TTL in seconds.
func (c *Client) RenewLease(ctx context.Context, peerURL string, id int64) (int64, error) {
	body, err := proto.Marshal(&pb.LeaseKeepAliveRequest{ID: id})
	if err != nil {
		return 0, err
	}
	r, err := c.postLease(ctx, peerURL, leasePath, body, maxResponseBytes)
	if err != nil {
		return 0, err
	}
	var resp pb.LeaseKeepAliveResponse
	if proto.Unmarshal(r.body, &resp) != nil || resp.ID != id {
		return 0, r.unexpected()
	}
	return resp.TTL, nil
}

// LeaseTimeToLive returns the leader's view of a lease. The response has no valid header.
func (c *Client) LeaseTimeToLive(
	ctx context.Context, peerURL string, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	// The request and the response are each wrapped in a message, as field 1.
	tag := protowire.AppendTag(nil, 1, protowire.BytesType)
	body, err := proto.Marshal(req)
	if err != nil {
		return nil, err
	}
	r, err := c.postLease(ctx, peerURL, leaseInternalPath, protowire.AppendBytes(tag, body),
		maxLeaseResponseBytes)
	if err != nil {
		return nil, err
	}
	wrapped, found := bytes.CutPrefix(r.body, tag)
	inner, n := protowire.ConsumeBytes(wrapped)
	resp := new(pb.LeaseTimeToLiveResponse)
	if !found || n < 0 || proto.Unmarshal(inner, resp) != nil || resp.ID != req.ID {
		return nil, r.unexpected()
	}
	return resp, nil
}

func (c *Client) postLease(
	ctx context.Context, peerURL, path string, body []byte, limitBytes int,
) (*response, error) {
	req, err := newRequest(ctx, http.MethodPost, peerURL, path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/protobuf")
	// Both requests are idempotent. This key, which is not sent, makes net/http repeat them if the
	// peer has closed the idle connection.
	req.Header["Idempotency-Key"] = nil
	r, err := c.do(req, limitBytes)
	switch {
	case err != nil:
		return nil, err
	case r.is(ErrLeaseNotFound): // a 404 alone could also mean that the peer lacks the endpoint
		return nil, ErrLeaseNotFound
	case r.status != http.StatusOK:
		return nil, r.unexpected()
	}
	return r, nil
}

// response is an HTTP response whose body has been read.
type response struct {
	url    string
	status int
	header http.Header
	body   []byte
}

// is reports whether the response is the given error.
func (r *response) is(err error) bool {
	return r.status != http.StatusOK && strings.TrimSpace(string(r.body)) == err.Error()
}

func (r *response) unexpected() error {
	return fmt.Errorf("unexpected response from %s: status %d, body %.200q", r.url, r.status,
		bytes.TrimSpace(r.body))
}

func (r *response) members() (members []etcdsnap.Member, err error) {
	if r.status != http.StatusOK || json.Unmarshal(r.body, &members) != nil || len(members) == 0 {
		return nil, r.unexpected()
	}
	return members, nil
}

func (c *Client) get(ctx context.Context, peerURL, path string) (*response, error) {
	req, err := newRequest(ctx, http.MethodGet, peerURL, path, nil)
	if err != nil {
		return nil, err
	}
	return c.do(req, maxResponseBytes)
}

// do sends a request and reads the response. It does not follow redirects.
func (c *Client) do(req *http.Request, limitBytes int) (*response, error) {
	resp, err := c.http.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("request to %s failed: %w", describe(req), err)
	}
	return readResponse(req, resp, limitBytes)
}

func readResponse(req *http.Request, resp *http.Response, limitBytes int) (*response, error) {
	defer resp.Body.Close()
	r := &response{url: describe(req), status: resp.StatusCode, header: resp.Header}
	var err error
	if r.body, err = io.ReadAll(io.LimitReader(resp.Body, int64(limitBytes)+1)); err != nil {
		return nil, fmt.Errorf("failed to read the response from %s: %w", r.url, err)
	}
	if len(r.body) > limitBytes {
		return nil, fmt.Errorf("the response from %s exceeds %d bytes", r.url, limitBytes)
	}
	return r, nil
}

// newRequest creates a request for a path below a peer URL.
func newRequest(
	ctx context.Context, method, peerURL, path string, body io.Reader,
) (*http.Request, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, fmt.Errorf("invalid peer URL: %w", err)
	}
	target := url.URL{Scheme: u.Scheme, Host: u.Host, Path: path}
	if netutil.IsSocket(u) {
		target.Scheme = strings.Replace(u.Scheme, "unix", "http", 1)
		target.Host = hex.EncodeToString([]byte(netutil.SocketPath(u))) + socketSuffix
	}
	req, err := http.NewRequestWithContext(ctx, method, target.String(), body)
	if err == nil && netutil.IsSocket(u) {
		req.Host = "localhost"
	}
	return req, err
}

// describe returns the URL of a request for error messages.
func describe(req *http.Request) string {
	if path, ok := socketPath(req.URL.Hostname()); ok {
		return req.URL.Path + " on socket " + path
	}
	return req.URL.String()
}

// socketPath returns the path of the Unix socket that newRequest encoded in a host name.
func socketPath(host string) (string, bool) {
	encoded, found := strings.CutSuffix(host, socketSuffix)
	path, err := hex.DecodeString(encoded)
	return string(path), found && err == nil
}

func (c *Client) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, ioTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(addr)
	if path, ok := socketPath(host); ok {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return netutil.Dial(ctx, &c.dialer, network, addr)
}

func (c *Client) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	if c.tls == nil {
		return nil, errNoTLS
	}
	config := c.tls().Clone()
	config.NextProtos = []string{"http/1.1"} // HTTP/2 on Kvorum's peer port is for gRPC
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(addr)
		if path, ok := socketPath(config.ServerName); ok {
			config.ServerName = "localhost"
			if host, _, err := net.SplitHostPort(path); err == nil {
				config.ServerName = host
			}
		}
	}
	raw, err := c.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, ioTimeout)
	defer cancel()
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, err
	}
	if c.WrapTLS != nil {
		return c.WrapTLS(conn, conn.ConnectionState()), nil
	}
	return conn, nil
}
