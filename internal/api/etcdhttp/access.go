package etcdhttp

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// access applies the host and origin checks to requests on the client port, and routes them.
type access struct {
	cfg    Config
	policy netutil.OriginPolicy
	mux    *http.ServeMux
}

// oldGateway is the path prefix that the JSON gateway had while it was in beta.
const oldGateway = "/v3beta/"

// ServeHTTP checks the host and origin, responds to CORS preflight requests, and routes the rest.
func (a *access) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, oldGateway) {
		old := r
		r = new(http.Request)
		*r = *old
		r.URL = &url.URL{
			Path: "/v3/" + strings.TrimPrefix(old.URL.Path, oldGateway), RawQuery: old.URL.RawQuery,
		}
	}
	if !a.admit(w, r) || !a.checkCluster(w, r) {
		return
	}
	if r.Method == http.MethodOptions {
		w.WriteHeader(http.StatusOK)
		return
	}
	// Keys in the REST API may contain // and .., which the mux would remove from the path.
	if _, pattern := a.mux.Handler(r); pattern == "" ||
		strings.HasPrefix(r.URL.EscapedPath(), "/kv/") {
		a.cfg.Other.ServeHTTP(w, r)
		return
	}
	a.mux.ServeHTTP(w, r)
}

// admit applies --host-whitelist and the origin checks for browser requests. It reports whether the
// request may be served.
func (a *access) admit(w http.ResponseWriter, r *http.Request) bool {
	hosts := a.cfg.Hosts
	if host := hostOf(r); r.TLS == nil && len(hosts) > 0 && !slices.Contains(hosts, host) &&
		!slices.Contains(hosts, netutil.AnyOrigin) {
		a.cfg.Logger.Warn("rejecting HTTP request to prevent DNS rebinding attacks", "host", host)
		http.Error(w, unknownHost(host), http.StatusMisdirectedRequest)
		return false
	}
	err := a.policy.CheckOrigin(r)
	// A CORS preflight allows clusterHeader only for trusted origins. An untrusted page that sends
	// the header must therefore be same-origin: it is the console, behind a proxy that replaces the
	// Host header.
	if r.Header.Get(clusterHeader) != "" {
		err = nil
	}
	trusted := err == nil
	if !isPublic(r) {
		w.Header().Set("Vary", "Origin")
		if !trusted && a.cfg.Member.AuthEnabled() && actsWithToken(r) {
			err = nil
		}
		if !a.cfg.admitPage(w, r, a.policy, err) {
			return false
		}
	}
	a.cfg.addCORS(w, r, a.policy, trusted)
	return true
}

// clusterHeader carries a local.Fingerprint, comma-separated. The console reads it from /version
// and sends it with every request, so that a member of another cluster at a known address neither
// serves nor applies the request.
const clusterHeader = "X-Kvorum-Cluster"

// checkCluster rejects a request that is meant for another cluster. It reports whether the request
// may be served.
func (a *access) checkCluster(w http.ResponseWriter, r *http.Request) bool {
	expected := r.Header.Get(clusterHeader)
	if expected == "" && r.URL.Path != "/version" {
		return true
	}
	own := a.cfg.Member.ClusterFingerprint()
	w.Header().Set(clusterHeader, strings.Join(own, ","))
	if expected == "" || own.Matches(strings.Split(expected, ",")) {
		return true
	}
	// Do not respond with 421 Misdirected Request, because browsers would send the request again.
	http.Error(w, "this member belongs to a different cluster than the "+clusterHeader+
		" header names; check the address", http.StatusConflict)
	return false
}

// hostOf returns the request's Host header without the port.
func hostOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		return r.Host
	}
	return host
}

// unknownHost returns the error message for a host that is not in --host-whitelist.
func unknownHost(host string) string {
	return fmt.Sprintf("the Host header %q is not allowed by this member.\n"+
		"Use TLS, which allows any host name, or add --host-whitelist %q to the member's flags.\n"+
		"This check protects against DNS rebinding attacks (CVE-2018-5702).", host, host)
}
