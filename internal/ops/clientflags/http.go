package clientflags

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxHTTPResponseBytes limits a response of HTTP.Get.
const maxHTTPResponseBytes = 16 << 20

// probeTimeout limits each request of HTTP.Probe.
const probeTimeout = time.Second

// HTTP is a client of the members' JSON endpoints.
type HTTP struct {
	cfg     client.Config
	timeout time.Duration
}

// HTTP returns an HTTP client with the endpoints, TLS settings and credentials from the flags.
func (f *Flags) HTTP() (*HTTP, error) {
	if err := f.CheckTimeout(); err != nil {
		return nil, err
	}
	cfg, err := f.Config(f.List())
	return &HTTP{cfg, f.Timeout}, err
}

// Get decodes the JSON response to a GET request into out. It tries the endpoints in order until
// one responds.
func (h *HTTP) Get(ctx context.Context, target string, out any) error {
	var failures []string
	var causes []error
	for _, endpoint := range h.cfg.Endpoints {
		final, err := h.get(ctx, endpoint, target, out)
		if final {
			return err
		}
		failures = append(failures, fmt.Sprintf("%s: %v", endpoint, err))
		causes = append(causes, err)
	}
	mayBeKvorum := func(err error) bool { return !errors.Is(err, errNotSupported) }
	if !slices.ContainsFunc(causes, mayBeKvorum) {
		// Every endpoint has responded, so a retry cannot help.
		return fmt.Errorf("%w: this command requires Kvorum; "+
			"specify a current member with --endpoints", errNotSupported)
	}
	return usage.Unavailable(noResponseError{failures, causes})
}

var errNotSupported = errors.New("the member runs etcd or an older Kvorum")

// noResponseError has the failure of each endpoint.
type noResponseError struct {
	failures []string
	causes   []error
}

func (e noResponseError) Error() string {
	return fmt.Sprintf("no member responded (%s): check --endpoints; if the members use "+
		"--listen-client-http-urls, specify one of those URLs", strings.Join(e.failures, "; "))
}

func (e noResponseError) Unwrap() []error { return e.causes }

// get sends one request. final is false if another member may succeed.
func (h *HTTP) get(ctx context.Context, endpoint, target string, out any) (final bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	base, transport := h.route(endpoint)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+target, nil)
	if err != nil {
		return false, err
	}
	if h.cfg.User != "" {
		req.SetBasicAuth(h.cfg.User, h.cfg.Password)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	body := json.NewDecoder(io.LimitReader(resp.Body, maxHTTPResponseBytes))
	var failure struct{ Message string }
	switch {
	case resp.StatusCode == http.StatusOK:
		err = body.Decode(out)
		return err == nil, err
	case resp.StatusCode == http.StatusNotFound:
		return false, errNotSupported
	case resp.StatusCode == http.StatusUnauthorized && h.cfg.User == "":
		return true, usage.Denied(errors.New("authentication is enabled: specify --user"))
	case body.Decode(&failure) != nil || failure.Message == "":
		return false, errors.New(resp.Status)
	}
	err = errors.New(failure.Message)
	switch resp.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		err = usage.Denied(err)
	case http.StatusTooManyRequests:
		err = usage.Unavailable(err)
	}
	return resp.StatusCode < http.StatusInternalServerError, err
}

// Probe returns why the member at an endpoint serves no request, or the zero value. For a corrupt
// member, it also returns the cluster's endpoints, except for IPv6 addresses. It sends no
// credentials, because signing in requires a leader and a database.
func (h *HTTP) Probe(ctx context.Context, endpoint string) (o health.Observation, others []string) {
	switch header, reason := h.peek(ctx, endpoint, "/health?exclude=NOSPACE&exclude=CORRUPT"); {
	case header.Get(health.WaitingHeader) != "":
		o.Code, o.Detail = health.Waiting, reason
	case strings.Contains(reason, "database is corrupt or unreadable"):
		o.Code, o.Detail = health.DatabaseUnreadable, "its database is corrupt"
		// The member list requires credentials, but the console's policy names the same URLs.
		header, _ = h.peek(ctx, endpoint, "/console/")
		others = policyURL().FindAllString(header.Get("Content-Security-Policy"), -1)
	case reason == health.Findings{{Code: health.NoLeader}}.First(health.HealthReason):
		o.Code = health.NoLeader
	}
	return o, others
}

var policyURL = textutil.Regexp(`https?://[^ ;]+`)

// peek sends an anonymous request. It returns zero values for the parts that it does not receive.
func (h *HTTP) peek(ctx context.Context, endpoint, target string) (_ http.Header, reason string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	base, transport := h.route(endpoint)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+target, nil)
	if err != nil {
		return nil, ""
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, ""
	}
	defer resp.Body.Close()
	var body struct{ Reason string }
	_ = json.NewDecoder(io.LimitReader(resp.Body, maxHTTPResponseBytes)).Decode(&body)
	return resp.Header, body.Reason
}

// route returns the base URL of an endpoint, and a transport for one request to it.
func (h *HTTP) route(endpoint string) (base string, t *http.Transport) {
	t = &http.Transport{TLSClientConfig: h.cfg.TLS, DisableKeepAlives: true}
	scheme, host, found := strings.Cut(endpoint, "://")
	if !found {
		scheme, host = "", endpoint
	}
	if strings.HasPrefix(scheme, "unix") {
		socket := host
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}
		host = "localhost"
	}
	u := url.URL{Scheme: "http", Host: strings.TrimSuffix(host, "/")}
	if scheme == "https" || scheme == "unixs" || scheme == "" && h.cfg.TLS != nil {
		u.Scheme = "https"
	}
	return u.String(), t
}
