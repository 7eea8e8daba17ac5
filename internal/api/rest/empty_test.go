package rest

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/terminal"
)

func TestEmptyValuesAreRejected(t *testing.T) {
	h := New(allOf(newFakeMember(t)), nil)
	expect := func(status int, text, method, target string, emptyHeaders ...string) {
		t.Helper()
		r := httptest.NewRequestWithContext(t.Context(), method, target, strings.NewReader("v"))
		for _, name := range emptyHeaders {
			r.Header.Set(name, "")
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != status || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s %s %s: %d %s", method, target, emptyHeaders, w.Code, w.Body)
		}
	}
	expect(http.StatusNoContent, "", http.MethodPut, "/kv/k")
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		for _, name := range parameters {
			if method != http.MethodGet || !slices.Contains(emptyInReads, name) {
				expect(http.StatusBadRequest, name+" is empty", method, "/kv/k?"+name+"=")
			}
		}
		for _, name := range []string{"If-Match", "If-None-Match"} {
			expect(http.StatusBadRequest, name+" is empty", method, "/kv/k", name)
		}
	}
	expect(http.StatusBadRequest, "nothing was deleted", http.MethodDelete, "/kv/?prefix")
	expect(http.StatusBadRequest, "nothing was deleted", http.MethodDelete, "/kv/?prefix&all=false")
	expect(http.StatusBadRequest, "all applies only", http.MethodDelete, "/kv/k?prefix&all")
	expect(http.StatusOK, "k\tv", http.MethodGet, "/kv/?prefix=&after=")

	expect(http.StatusNoContent, "", http.MethodPut, "/kv/l")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/kv/?prefix&stale&limit=1", nil))
	next, _, _ := strings.Cut(strings.TrimPrefix(w.Header().Get("Link"), "<"), ">")
	expect(http.StatusOK, "l\tv", http.MethodGet, next)
}

func TestLeaseIDIsAString(t *testing.T) {
	var text strings.Builder
	err := terminal.PrintJSON(&text, itemOf(&mvccpb.KeyValue{Lease: 714462384273835555}))
	const want = `"lease":714462384273835555,"lease_id":"9ea47c0cc054623"`
	if err != nil || !strings.Contains(text.String(), want) {
		t.Errorf("got %s, %v; want %s", text.String(), err, want)
	}
}
