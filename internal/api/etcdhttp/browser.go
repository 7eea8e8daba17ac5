package etcdhttp

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Guard rejects cross-site browser requests on a listener that sends no CORS headers.
func Guard(cfg Config, next http.Handler) http.Handler {
	policy := cfg.policy()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isPublic(r) || cfg.admitPage(w, r, policy, policy.CheckOrigin(r)) {
			next.ServeHTTP(w, r)
		}
	})
}

// policy allows the origins and hosts given in the flags, and the consoles of the other members.
func (c Config) policy() netutil.OriginPolicy {
	return netutil.OriginPolicy{Origins: c.CORS, Hosts: c.Hosts, URLs: func() (urls []string) {
		for _, m := range c.Member.Members() {
			urls = append(urls, m.ClientURLs...)
		}
		return urls
	}}
}

// listedOrigins returns the origins of --cors as browsers send them, or nil if it has no list.
func (c Config) listedOrigins() (origins []string) {
	if slices.Contains(c.CORS, netutil.AnyOrigin) {
		return nil
	}
	for _, text := range c.CORS {
		if normal, err := netutil.ParseOrigin(text); err == nil {
			text = normal
		}
		origins = append(origins, text)
	}
	return origins
}

// isPublic reports whether a web page of any origin may send the request. As in etcd, that applies
// to /version and the health checks, which reveal no data and change nothing. It also applies to a
// CORS preflight for the read-only /debug/vars.
func isPublic(r *http.Request) bool {
	switch first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/"); first {
	case "version", "health", "livez", "readyz":
		return !strings.Contains(r.URL.Path, "..")
	}
	return r.Method == http.MethodOptions && r.URL.Path == "/debug/vars"
}

// admitPage rejects DNS rebinding attempts, and requests whose origin check failed with err. It
// reports whether the request may be served.
func (c Config) admitPage(
	w http.ResponseWriter, r *http.Request, policy netutil.OriginPolicy, err error,
) bool {
	// With authentication enabled, a page that uses DNS rebinding has no credentials and gets only
	// anonymous access.
	if hostErr := policy.CheckHost(r); hostErr != nil && !c.Member.AuthEnabled() {
		err = hostErr
	}
	if err == nil {
		if netutil.FromBrowser(r) && netutil.OriginPage(r) == "" {
			// Over plain HTTP, a browser does not reveal that another site embeds this URL as a
			// script or an image. This header makes the browser block that.
			w.Header().Set("Cross-Origin-Resource-Policy", "same-site")
		}
		return true
	}
	status, remedy := http.StatusForbidden, "to allow the page, add its origin to --cors"
	if errors.Is(err, netutil.ErrRebinding) {
		status = http.StatusMisdirectedRequest
		remedy = "use localhost or an IP address in the URL, or list every name and address " +
			"that clients use in --host-whitelist, for example NAME,localhost,127.0.0.1"
	} else if netutil.OriginPage(r) == "null" { // --cors does not accept the null origin
		remedy = "serve the page from http://localhost, or from an origin listed in --cors"
	}
	http.Error(w, fmt.Sprintf("%v; %s", err, remedy), status)
	return false
}

// actsWithToken reports whether a request from an untrusted page can authenticate only with a token
// or password that the page itself supplies. It removes the credentials that the browser may have
// added on the user's behalf. The caller must check that authentication is enabled, because
// otherwise any text would be accepted as a token.
func actsWithToken(r *http.Request) bool {
	if r.Method == http.MethodOptions {
		// A CORS preflight carries no token, so allow it unless it is for a gRPC method: the gRPC
		// request that follows would bypass this handler. A gRPC path is recognized by the capital
		// letter in its service name.
		first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		return first == strings.ToLower(first)
	}
	r.Header.Del("Cookie")
	if strings.HasPrefix(r.Header.Get("Sec-WebSocket-Protocol"), bearer+",") {
		r.Header.Del("Authorization")
		return strings.HasPrefix(r.URL.Path, "/v3/") && isWebsocketUpgrade(r)
	}
	if r.URL.Path == "/v3/auth/authenticate" {
		return true
	}
	// Browsers resend cached Basic and Negotiate credentials, so only a token counts.
	value := r.Header.Get("Authorization")
	scheme, _, hasScheme := strings.Cut(value, " ")
	return value != "" && (!hasScheme || strings.EqualFold(scheme, bearer))
}

// addCORS adds the CORS headers that let a web page read the response. clusterHeader is allowed
// only for trusted origins; see access.admit.
func (c Config) addCORS(
	w http.ResponseWriter, r *http.Request, p netutil.OriginPolicy, trusted bool,
) {
	allowed := netutil.AnyOrigin
	if len(c.CORS) > 0 && !slices.Contains(c.CORS, netutil.AnyOrigin) {
		w.Header().Set("Vary", "Origin")
		if allowed = r.Header.Get("Origin"); !p.Lists(allowed) {
			return
		}
	}
	headers := "accept, content-type, authorization, if-match, if-none-match, last-event-id"
	if trusted {
		headers += ", " + clusterHeader
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
	h.Set("Access-Control-Allow-Origin", allowed)
	h.Set("Access-Control-Allow-Headers", headers)
	h.Set("Access-Control-Expose-Headers",
		"ETag, Link, Retry-After, X-Kvorum-Count, X-Kvorum-Create-Revision, X-Kvorum-Deleted, "+
			"X-Kvorum-Leader, X-Kvorum-More, X-Kvorum-Revision, X-Kvorum-Version, "+clusterHeader)
}
