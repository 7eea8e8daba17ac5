package bootstrap

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Limits on peer probes.
const (
	// ProbeTimeout is the timeout of one probe.
	ProbeTimeout = 2 * time.Second
	// MaxResponseBytes limits the size of a response.
	MaxResponseBytes = 1 << 20
	// stragglerTimeout limits the wait for further members once a running one has responded.
	stragglerTimeout = 500 * time.Millisecond
	// maxConcurrentProbes limits the number of probes in flight.
	maxConcurrentProbes = 16
)

// HTTP paths on a peer address. CandidatePath is served while a member waits to bootstrap; the
// others once it is running.
const (
	CandidatePath = "/bootstrap"
	membersPath   = "/members"
	quorumPath    = "/health?exclude=NOSPACE&exclude=CORRUPT"
	clusterHeader = "X-Etcd-Cluster-ID"
)

// errNotServing means that the address serves neither CandidatePath nor the member list.
var errNotServing = errors.New("reachable, but not serving the peer API: the member is still " +
	"starting, or this is its client address")

// ProbeResult is what a probe found at an address: a waiting candidate or a running cluster.
type ProbeResult struct {
	At        string
	Candidate *Candidate
	Cluster   *Cluster
}

// PeerClient probes members over HTTP at their peer addresses.
type PeerClient struct {
	// TLS returns the configuration for https addresses. It is nil if peer TLS is not configured.
	TLS func() *tls.Config
	// Dialer opens the connections.
	Dialer net.Dialer
}

// Probe queries one address. It takes at most ProbeTimeout.
func (a PeerClient) Probe(ctx context.Context, at Address) (ProbeResult, error) {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	c := a.client(at)
	candidate := new(Candidate)
	switch status, _, err := get(ctx, c, at.URL+CandidatePath, MaxResponseBytes, candidate); {
	case err != nil:
		return ProbeResult{}, err
	case status == http.StatusOK:
		return ProbeResult{At: at.URL, Candidate: candidate}, candidate.check()
	}
	cluster, err := getCluster(ctx, c, at)
	return ProbeResult{At: at.URL, Cluster: cluster}, err
}

// Connect returns an error unless a new connection to one of a member's URLs can carry a request. A
// handshake would not show that, because TLS 1.3 rejects a client's certificate only afterward.
func (a PeerClient) Connect(ctx context.Context, urls ...string) (err error) {
	for _, u := range urls {
		if strings.HasPrefix(u, "unix") { // probes support only TCP
			return nil
		}
		within, cancel := context.WithTimeout(ctx, ProbeTimeout)
		_, _, err = get(within, a.client(Address{URL: u}), u+"/version", MaxResponseBytes, new(any))
		if cancel(); err == nil {
			break
		}
	}
	return err
}

// Prober returns a Prober that connects like this client.
func (a PeerClient) Prober() netutil.Prober {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return netutil.Dial(ctx, &a.Dialer, "tcp", address)
	}
	return netutil.Prober{Dial: dial, TLS: a.TLS}
}

// client returns an HTTP client for one address.
func (a PeerClient) client(at Address) *http.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return netutil.Dial(ctx, &a.Dialer, network, address)
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dial}
	if a.TLS != nil {
		transport.TLSClientConfig = a.TLS()
		if at.ServerName != "" {
			transport.TLSClientConfig.ServerName = at.ServerName
		}
	}
	return &http.Client{
		Transport: transport,
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse
		},
	}
}

// HasQuorum reports whether the member at an address responds and has a quorum. It takes at most
// ProbeTimeout.
func (a PeerClient) HasQuorum(ctx context.Context, at Address) bool {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	status, _, err := get(ctx, a.client(at), at.URL+quorumPath, MaxResponseBytes, new(struct{}))
	return err == nil && status == http.StatusOK
}

func getCluster(ctx context.Context, c *http.Client, at Address) (*Cluster, error) {
	cluster := &Cluster{At: at.URL, serverName: at.ServerName}
	status, header, err := get(ctx, c, at.URL+membersPath, MaxResponseBytes, &cluster.Members)
	switch {
	case err != nil:
		return nil, err
	case status != http.StatusOK:
		return nil, errNotServing
	}
	if cluster.ID, err = strconv.ParseUint(header.Get(clusterHeader), 16, 64); err != nil ||
		len(cluster.Members) == 0 {
		return nil, errors.New("the response has no cluster ID or member list: check that this " +
			"is a peer address")
	}
	return cluster, nil
}

// get sends a GET request and, if the status is 200, decodes the JSON body into v.
func get(
	ctx context.Context, c *http.Client, url string, maxBytes int, v any,
) (int, http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(maxBytes)+1))
	switch {
	case err != nil:
		return 0, nil, fmt.Errorf("failed to read response from %s: %w", url, err)
	case len(body) > maxBytes:
		return 0, nil, fmt.Errorf("response from %s exceeds %d bytes", url, maxBytes)
	case resp.StatusCode != http.StatusOK:
		return resp.StatusCode, resp.Header, nil
	}
	if err := json.Unmarshal(body, v); err != nil {
		return 0, nil, fmt.Errorf("response from %s is not a valid peer API response: %w", url, err)
	}
	return resp.StatusCode, resp.Header, nil
}

// check rejects a candidate with missing fields.
func (c *Candidate) check() error {
	if c.Instance == "" || c.Name == "" || len(c.PeerURLs) == 0 || c.Expect < 1 {
		return fmt.Errorf("incomplete bootstrap response (instance %q, name %q, peer URLs %q, "+
			"expected members %d)", c.Instance, c.Name, c.PeerURLs, c.Expect)
	}
	return nil
}

// Confirm returns the current member list if the member that reported c has a quorum, and otherwise
// c. A member without one may be a leftover of a cluster that has since been recovered.
func (a PeerClient) Confirm(ctx context.Context, c *Cluster) *Cluster {
	if !c.IsUsed() || !a.HasQuorum(ctx, c.Address()) {
		return c
	}
	return a.Refresh(ctx, c)
}

// Refresh is the part of Confirm that follows a successful check of the quorum, which has brought
// the member list up to date.
func (a PeerClient) Refresh(ctx context.Context, c *Cluster) *Cluster {
	current, err := a.Probe(ctx, c.Address())
	if err != nil || current.Cluster == nil {
		return c
	}
	current.Cluster.Quorum = true
	return current.Cluster
}

// ProbeAll probes all addresses with limited concurrency, and confirms the clusters that they
// report. It returns the results and the errors in the order of the addresses. If any member has a
// quorum, the results of all others are dropped.
func (a PeerClient) ProbeAll(ctx context.Context, at []Address) (found []ProbeResult,
	failed []error) {
	probing, stop := context.WithCancel(ctx)
	defer stop()
	results, errs := make([]ProbeResult, len(at)), make([]error, len(at))
	slots := make(chan struct{}, maxConcurrentProbes)
	var wait sync.WaitGroup
	for i := range at {
		wait.Go(func() {
			slots <- struct{}{}
			results[i], errs[i] = a.Probe(probing, at[i])
			if <-slots; results[i].Cluster != nil {
				time.AfterFunc(stragglerTimeout, stop)
				results[i].Cluster = a.Confirm(ctx, results[i].Cluster)
			}
		})
	}
	wait.Wait()
	hasQuorum := func(r ProbeResult) bool { return r.Cluster != nil && r.Cluster.Quorum }
	confirmed := slices.ContainsFunc(results, hasQuorum)
	for i, r := range results {
		if errs[i] != nil {
			failed = append(failed, fmt.Errorf("%s: %w", at[i].URL, errs[i]))
		} else if !confirmed || hasQuorum(r) {
			found = append(found, r)
		}
	}
	return found, failed
}
