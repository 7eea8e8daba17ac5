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
	"strings"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/util/address"
)

// maxHTTPResponseBytes limits a response of HTTP.Get.
const maxHTTPResponseBytes = 16 << 20

// probeTimeout limits HTTP.Probe.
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
	for _, endpoint := range h.cfg.Endpoints {
		final, err := h.get(ctx, endpoint, target, out)
		if final {
			return err
		}
		failures = append(failures, fmt.Sprintf("%s: %v", endpoint, err))
	}
	return fmt.Errorf("no member responded (%s): check --endpoints; if the members use "+
		"--listen-client-http-urls, specify one of those URLs", strings.Join(failures, "; "))
}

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
		return false, errors.New("not supported; the member runs etcd or an older Kvorum")
	case resp.StatusCode == http.StatusUnauthorized && h.cfg.User == "":
		return true, errors.New("authentication is enabled: specify --user")
	case body.Decode(&failure) != nil || failure.Message == "":
		return false, errors.New(resp.Status)
	}
	return resp.StatusCode < http.StatusInternalServerError, errors.New(failure.Message)
}

// Probe returns why the member at an endpoint serves no request, or the zero value. For a corrupt
// member, it also returns the endpoints of the other members. It sends no credentials, because
// signing in requires a leader and a database.
func (h *HTTP) Probe(ctx context.Context, endpoint string) (o health.Observation, others []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	base, transport := h.route(endpoint)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet,
		base+"/health?exclude=NOSPACE&exclude=CORRUPT", nil)
	if err != nil {
		return o, nil
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return o, nil
	}
	defer resp.Body.Close()
	var body struct{ Reason string }
	switch {
	case json.NewDecoder(io.LimitReader(resp.Body, maxHTTPResponseBytes)).Decode(&body) != nil:
	case resp.Header.Get(health.WaitingHeader) != "":
		o.Code, o.Detail = health.Waiting, body.Reason
	case resp.Header.Values(health.CorruptHeader) != nil:
		o.Code, o.Detail = health.DatabaseUnreadable, "its database is corrupt"
		others = address.Split(resp.Header.Get(health.CorruptHeader))
	case body.Reason == health.Findings{{Code: health.NoLeader}}.First(health.HealthReason):
		o.Code = health.NoLeader
	}
	return o, others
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
