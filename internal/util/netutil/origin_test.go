package netutil

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"https://ours.test":         "https://ours.test",
		"https://ours.test:443":     "https://ours.test",
		"HTTP://Ours.Test:80/":      "http://ours.test",
		"http://ours.test:443":      "http://ours.test:443",
		"http://[::1]:8080":         "http://[::1]:8080",
		"chrome-extension://abcdef": "chrome-extension://abcdef",
		"ours.test":                 "",
		"ours.test:443":             "",
		"null":                      "",
		"https://ours.test/app":     "",
		"https://*.ours.test":       "",
		"https://ann@ours.test":     "",
		"https://ours.test:65536":   "",
	} {
		if got, err := ParseOrigin(text); got != want || (err == nil) != (want != "") {
			t.Errorf("Parse(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
	got, err := ParseOrigins("https://a.test:443, *,")
	if strings.Join(got, " ") != "https://a.test *" || err != nil {
		t.Errorf("ParseList = %q, %v", got, err)
	}
}

// FuzzParse checks that the normal form of an origin is its own normal form.
func FuzzParse(f *testing.F) {
	f.Add("https://Ours.test:443/")
	f.Add("http://[::1]:080")
	f.Add("A://::")
	f.Add("*, http://a,")
	f.Fuzz(func(t *testing.T, text string) {
		if list, err := ParseOrigins(text); err == nil && slices.Contains(list, "") {
			t.Errorf("%q contains an empty origin", text)
		}
		first, err := ParseOrigin(text)
		if err != nil {
			return
		}
		if second, err := ParseOrigin(first); second != first {
			t.Errorf("%q became %q, and then %q (%v)", text, first, second, err)
		}
	})
}

// browserRequest returns a GET for url that arrived at port 2379 of the address local. Headers are
// "Name: value".
func browserRequest(url, local string, headers ...string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, url, nil)
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	return r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey,
		&net.TCPAddr{IP: net.ParseIP(local), Port: 2379}))
}

var policy = OriginPolicy{
	Origins: []string{"https://ours.test:443"}, Hosts: []string{"alias.test"},
	URLs: func() []string { return []string{"http://second.test:2379", "unix://socket"} },
}

func TestCheckOrigin(t *testing.T) {
	const plain, secure = "http://first.test:2379/", "https://first.test:2379/"
	for _, c := range []struct {
		allowed      bool
		url, headers string
	}{
		{true, plain, "User-Agent: curl/8"},
		{true, plain, "Origin: http://first.test:2379"},
		{true, plain, "Origin: https://first.test:2379"},
		{true, plain, "Origin: http://second.test:2379"},
		{true, plain, "Origin: https://ours.test"},
		{true, plain, "Origin: http://localhost:3000"},
		{true, plain, "Origin: http://app.localhost"},
		{true, plain, "Origin: http://127.0.0.2:1"},
		{true, plain, "Origin: http://[::1]:1"},
		{true, plain, "Origin: https://proxy.test|Sec-Fetch-Site: same-origin"},
		{true, plain, "Origin: http://proxy.test|X-Forwarded-Host: proxy.test"},
		{true, plain, "Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: navigate"},
		{true, plain, "Sec-Fetch-Site: cross-site|Referer: http://localhost:3000/app"},
		{false, plain, "Origin: http://other.test"},
		{false, plain, "Origin: null"},
		{false, plain, "Origin: http://ours.test"},
		{false, plain, "Origin: http://first.test:8080"},
		{false, plain, "Origin: http://second.test:8080"},
		{false, plain, "Origin: http://localhost.other.test"},
		{false, plain, "Origin: http://127.0.0.1.other.test"},
		{false, plain, "Origin: http://other.test|Sec-Fetch-Mode: navigate"},
		{false, plain, "Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: no-cors"},
		{false, plain, "Sec-Fetch-Site: same-site|Referer: http://other.test/"},
		{false, secure, "Origin: http://first.test:2379"},
	} {
		r := browserRequest(c.url, "10.0.0.1", strings.Split(c.headers, "|")...)
		if err := policy.CheckOrigin(r); errors.Is(err, ErrCrossOrigin) == c.allowed {
			t.Errorf("%s with %s: %v, want allowed %t", c.url, c.headers, err, c.allowed)
		}
		if err := (OriginPolicy{Origins: []string{AnyOrigin}}).CheckOrigin(r); err != nil {
			t.Errorf("%s with %s, all origins allowed: %v", c.url, c.headers, err)
		}
	}
}

func TestCheckHost(t *testing.T) {
	const rebound, browser = "http://other.test:2379/", "User-Agent: Mozilla/5.0"
	for _, c := range []struct {
		allowed             bool
		url, local, headers string
	}{
		{false, rebound, "127.0.0.1", browser},
		{false, rebound, "::1", "Origin: http://other.test:2379|Sec-Fetch-Site: same-origin"},
		{false, rebound, "127.0.0.1", "User-Agent: curl/8|Accept-Language: "},
		{false, rebound, "127.0.0.1", browser + "|X-Forwarded-For: 10.0.0.9"},
		{false, "http://other.test/", "127.0.0.1", browser},
		{true, "http://proxy.test/", "127.0.0.1", browser + "|X-Forwarded-For: 10.0.0.9"},
		{true, rebound, "127.0.0.1", "User-Agent: curl/8"},
		{true, rebound, "127.0.0.1", "User-Agent: node|Accept-Language: *|Sec-Fetch-Mode: cors"},
		{true, rebound, "127.0.0.1", "User-Agent: Mozilla/5.0 (Linux) PowerShell/7.4"},
		{true, rebound, "10.0.0.1", browser},
		{true, "https://other.test:2379/", "127.0.0.1", browser},
		{true, "http://localhost:2379/", "127.0.0.1", browser},
		{true, "http://10.0.0.1:2379/", "127.0.0.1", browser},
		{true, "http://[::1]:2379/", "::1", browser},
		{true, "http://Alias.test:2379/", "127.0.0.1", browser},
		{true, "http://ours.test:2379/", "127.0.0.1", browser},
		{true, "http://second.test:2379/", "127.0.0.1", browser},
	} {
		r := browserRequest(c.url, c.local, strings.Split(c.headers, "|")...)
		if err := policy.CheckHost(r); errors.Is(err, ErrRebinding) == c.allowed {
			t.Errorf("%s at %s with %s: %v, want allowed %t", c.url, c.local, c.headers, err,
				c.allowed)
		}
		if err := (OriginPolicy{Hosts: []string{AnyOrigin}}).CheckHost(r); err != nil {
			t.Errorf("%s with %s, all names allowed: %v", c.url, c.headers, err)
		}
	}
}

func TestGuard(t *testing.T) {
	h := GuardOrigin(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for r, want := range map[*http.Request]int{
		browserRequest("http://other.test:2379/", "127.0.0.1"):                             200,
		browserRequest("http://other.test:2379/", "127.0.0.1", "User-Agent: Mozilla/5.0"):  403,
		browserRequest("http://localhost:2379/", "127.0.0.1", "Origin: http://other.test"): 403,
	} {
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s with %v: status %d, want %d", r.Host, r.Header, w.Code, want)
		}
	}
}
