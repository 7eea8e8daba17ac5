package netutil

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
)

// Errors that are returned, wrapped, when a request from a browser is rejected.
var (
	// ErrCrossOrigin is returned for a request from a page whose origin is not allowed.
	ErrCrossOrigin = errors.New("cross-origin request rejected")
	// ErrRebinding is returned for a request that reached a loopback address under an unknown
	// host name.
	ErrRebinding = errors.New("request rejected to prevent DNS rebinding")
)

// OriginPolicy lists the pages that may use a listener. The listener's own pages and pages on
// loopback addresses are always allowed, so the zero OriginPolicy is ready for use.
type OriginPolicy struct {
	// Origins lists additional allowed origins, or AnyOrigin.
	Origins []string
	// Hosts lists additional host names under which browsers may reach a loopback address, or
	// AnyOrigin.
	Hosts []string
	// URLs, if not nil, returns the URLs of the service's other instances. They count as allowed
	// origins, and their hosts as allowed names. It is called only for requests from browsers.
	URLs func() []string
}

// GuardOrigin returns a handler that rejects the requests that the zero OriginPolicy does not
// allow.
func GuardOrigin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var p OriginPolicy
		if err := errors.Join(p.CheckHost(r), p.CheckOrigin(r)); err != nil {
			http.Error(w, err.Error()+"; use this server's IP address or localhost in the URL",
				http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Lists reports whether Origins or URLs allow an origin.
func (p OriginPolicy) Lists(origin string) bool {
	matches := func(entry string) bool { return same(entry, origin) }
	return slices.Contains(p.Origins, AnyOrigin) || slices.ContainsFunc(p.Origins, matches) ||
		slices.ContainsFunc(p.urls(), matches)
}

// CheckOrigin returns ErrCrossOrigin if a page that is not allowed caused the request.
func (p OriginPolicy) CheckOrigin(r *http.Request) error {
	page := OriginPage(r)
	if page == "" || r.Header.Get("Sec-Fetch-Site") == "same-origin" || isOwn(r, page) ||
		isLoopback(hostname(page)) || p.Lists(page) {
		return nil
	}
	return fmt.Errorf("%w: the origin %q is not allowed", ErrCrossOrigin, page)
}

// CheckHost returns ErrRebinding if a browser reached a loopback address, without TLS, under a host
// name that another site might control.
func (p OriginPolicy) CheckHost(r *http.Request) error {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if r.TLS != nil || local == nil || !local.IP.IsLoopback() || !FromBrowser(r) ||
		isProxied(r, local) || slices.Contains(p.Origins, AnyOrigin) {
		return nil
	}
	host := hostname("//" + r.Host)
	if _, err := netip.ParseAddr(host); err == nil || isLoopback(host) {
		return nil
	}
	names := slices.Clone(p.Hosts)
	for _, u := range slices.Concat(p.Origins, p.urls()) {
		names = append(names, hostname(u))
	}
	if own, err := os.Hostname(); err == nil {
		names = append(names, own)
	}
	if slices.ContainsFunc(names, func(name string) bool {
		return name == AnyOrigin || host != "" && strings.EqualFold(name, host)
	}) {
		return nil
	}
	return fmt.Errorf("%w: a browser reached a loopback address under the host name %q",
		ErrRebinding, host)
}

func (p OriginPolicy) urls() []string {
	if p.URLs == nil {
		return nil
	}
	return p.URLs()
}

// OriginPage returns the origin of the page that caused a request: "null" if the browser withholds
// it, and "" if the request does not come from a page or is a link that the user followed.
func OriginPage(r *http.Request) string {
	if origin := r.Header.Get("Origin"); origin != "" {
		return origin
	}
	// Browsers send no Origin when a page embeds a URL, for example as a script or an image.
	site := r.Header.Get("Sec-Fetch-Site")
	if site != "cross-site" && site != "same-site" ||
		r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate" {
		return ""
	}
	if u, err := url.Parse(r.Referer()); err == nil && u.Host != "" {
		return u.Scheme + "://" + u.Host
	}
	return "null"
}

// FromBrowser reports whether a request has the marks of a browser. A same-origin GET over plain
// HTTP has neither Origin nor Sec-Fetch-Site, and some browsers let a script replace User-Agent.
// A script can also replace Accept-Language, but it cannot remove that header.
func FromBrowser(r *http.Request) bool {
	h := r.Header
	if h.Get("Origin") != "" || h.Get("Sec-Fetch-Site") != "" {
		return true
	}
	// Node's fetch sends Accept-Language too. Unlike a browser, it sends Sec-Fetch-Mode alone.
	if _, ok := h["Accept-Language"]; ok && h.Get("Sec-Fetch-Mode") == "" {
		return true
	}
	agent := r.UserAgent()
	return strings.HasPrefix(agent, "Mozilla/") && !strings.Contains(agent, "PowerShell/")
}

// isOwn reports whether a page was served from the address that the request is for. A proxy may
// have terminated TLS or replaced the Host header. A page of another origin cannot add
// X-Forwarded-Host, because no preflight response allows that header.
func isOwn(r *http.Request, page string) bool {
	for _, host := range []string{r.Host, r.Header.Get("X-Forwarded-Host")} {
		if same("https://"+host, page) || r.TLS == nil && same("http://"+host, page) {
			return true
		}
	}
	return false
}

// isProxied reports whether a reverse proxy on the default HTTP or HTTPS port forwarded the
// request; checking the host name is then the proxy's task. The forwarding headers alone are no
// proof, because a page that uses DNS rebinding can add them. Such a page cannot, however, remove
// the port from the Host header.
func isProxied(r *http.Request, local *net.TCPAddr) bool {
	if _, _, err := net.SplitHostPort(r.Host); err == nil || local.Port == 80 {
		return false
	}
	return slices.ContainsFunc(
		[]string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Proto", "X-Real-Ip"},
		func(name string) bool { return r.Header.Get(name) != "" })
}
