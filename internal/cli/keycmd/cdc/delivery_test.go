package cdc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// changeLines returns a revision for each count, with that many changes of 100 bytes.
func changeLines(counts ...int) []byte {
	var lines []byte
	for revision, count := range counts {
		for i := range count {
			key := ""
			l := line{Type: linePut, Revision: int64(revision + 2), Last: i == count-1, Key: &key}
			key = strings.Repeat("k", 100-len(encode(l)))
			lines = append(lines, encode(l)...)
		}
	}
	return lines
}

func postTo(t *testing.T, f Flags, handler http.HandlerFunc, note func(string)) *post {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	u, err := url.Parse(server.URL + "/?key=query-secret")
	must(t, err)
	p := newPost(u, f, func(format string, args ...any) { note(fmt.Sprintf(format, args...)) })
	t.Cleanup(func() { _ = p.Close() })
	return p
}

func TestPostSizes(t *testing.T) {
	state := bytes.Repeat(append(fmt.Appendf(nil, "%-99s", `{"type":"key"}`), '\n'), 12_000)
	for name, c := range map[string]struct {
		lines          []byte
		flag, consumer int
		want           []int // the sizes of the accepted bodies
	}{
		"large state":           {state, 0, 2 << 20, []int{1_048_500, 151_500}},
		"large revision":        {changeLines(12_000), 0, 2 << 20, []int{1_200_000}},
		"413 between revisions": {changeLines(3, 3, 1, 1), 0, 450, []int{300, 400, 100}},
		"413 within a revision": {changeLines(8, 1), 0, 450, []int{400, 400, 100}},
		"flag":                  {changeLines(2, 5), 300, 2 << 20, []int{200, 300, 200}},
		"line above the flag":   {changeLines(2), 10, 2 << 20, []int{100, 100}},
	} {
		var got []byte
		var sizes []int
		p := postTo(t, Flags{MaxPostBytes: c.flag}, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if len(body) > c.consumer {
				w.WriteHeader(http.StatusRequestEntityTooLarge)
				return
			}
			got, sizes = append(got, body...), append(sizes, len(body))
		}, func(string) {})
		must(t, p.deliver(t.Context(), c.lines))
		if !bytes.Equal(got, c.lines) || !slices.Equal(sizes, c.want) {
			t.Errorf("%s: bodies of %v bytes, want %v", name, sizes, c.want)
		}
	}
}

func TestLineTooLargeIsNotSkipped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var logged string
	p := postTo(t, Flags{}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	}, func(note string) { logged = note; cancel() })
	err := p.deliver(ctx, changeLines(1))
	if !errors.Is(err, context.Canceled) || !strings.Contains(logged, "at least 100 bytes") {
		t.Errorf("%v after logging %q", err, logged)
	}
}

func TestLoweredLimitRecovers(t *testing.T) {
	s, lines := newSplitter(0), changeLines(1, 1)
	s.rejected(lines)
	for range growAfter {
		s.accepted(s.next(lines))
	}
	if got := s.next(lines); len(got) != len(lines) {
		t.Errorf("the next body has %d bytes", len(got))
	}
}

func TestHeaders(t *testing.T) {
	path := filepath.Join(t.TempDir(), "headers")
	must(t, os.WriteFile(path, []byte("# token\r\nAuthorization: Bearer old-secret\r\n"), 0o600))
	var logged string
	flags := Flags{Headers: []string{"x-tenant: a,b", "Host: feed.test"}, HeaderFile: path}
	p := postTo(t, flags, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Tenant") != "a,b" || r.Host != "feed.test" {
			t.Errorf("host %s, headers %v", r.Host, r.Header)
		}
		if token := r.Header.Get("Authorization"); token != "Bearer new-secret" {
			http.Error(w, "expired: "+token[7:]+" at "+r.URL.String(), http.StatusUnauthorized)
		}
	}, func(note string) {
		logged += note
		must(t, os.WriteFile(path, []byte("Authorization: Bearer new-secret"), 0o600))
	})
	must(t, p.deliver(t.Context(), changeLines(1)))
	if !strings.Contains(logged, "Unauthorized (expired") || strings.Contains(logged, "secret") {
		t.Errorf("logged %q", logged)
	}
	for _, bad := range []string{"secret", "a b: secret", "A: secret\nB: c", "Content-Length: 1"} {
		f := Flags{To: "http://127.0.0.1/", Progress: time.Hour, Batch: 1, Headers: []string{bad}}
		if err := f.check(); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func FuzzAddHeader(f *testing.F) {
	f.Add("Authorization: Bearer x")
	f.Add("A: b\r\nC: d")
	f.Fuzz(func(t *testing.T, text string) {
		header, wire := make(http.Header), &strings.Builder{}
		if addHeader(header, text) != nil {
			return
		}
		if err := header.Write(wire); err != nil || strings.Count(wire.String(), "\n") != 1 {
			t.Errorf("%q is sent as %q, %v", text, wire, err)
		}
	})
}

func TestHeaderFileWithByteOrderMark(t *testing.T) {
	h := headers{file: filepath.Join(t.TempDir(), "headers")}
	if err := os.WriteFile(h.file, []byte("\ufeffX-Key: a\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := h.load(); err != nil || got.Get("X-Key") != "a" {
		t.Errorf("got %v, %v", got, err)
	}
}
