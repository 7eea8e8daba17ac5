package lifecycle

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// kubernetes starts a fake API server that returns a fixed response and records the request.
func kubernetes(t *testing.T, status int, answer string) (s *StatefulSet, asked *string) {
	t.Helper()
	asked = new(string)
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*asked = r.Method + " " + r.URL.Path + " " + r.Header.Get("Authorization")
		w.WriteHeader(status)
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(api.Close)
	at, err := url.Parse(api.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", at.Hostname())
	t.Setenv("KUBERNETES_SERVICE_PORT", at.Port())
	if s, err = NewStatefulSet("kv", "kv-3"); err != nil {
		t.Fatal(err)
	}
	s.dir = t.TempDir()
	for name, text := range map[string]string{
		"token": "secret\n", "namespace": "here",
		"ca.crt": string(pem.EncodeToMemory(&pem.Block{
			Type: "CERTIFICATE", Bytes: api.Certificate().Raw,
		})),
	} {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s, asked
}

// TestGone checks that pods outside the replica range are gone, unless the set is scaled to zero or
// deleted.
func TestGone(t *testing.T) {
	for _, c := range []struct {
		status, first int
		answer, want  string
	}{
		{200, 0, `{"metadata":{"name":"kv"},"spec":{"replicas":3}}`, "kv-3 kv-4"},
		{200, 2, `{"spec":{"replicas":2,"ordinals":{"start":2}}}`, "kv-0 kv-1 kv-4"},
		{200, 0, `{"spec":{"replicas":5}}`, ""},
		{200, 0, `{"spec":{"replicas":0}}`, ""},
		{200, 0, `{"metadata":{"deletionTimestamp":"2026-01-01"},"spec":{"replicas":1}}`, ""},
		{404, 0, `{"kind":"Status"}`, ""},
		{403, 0, `{"kind":"Status"}`, "error: grant the pod's service account the get permission"},
		{500, 0, ``, "error: 500 Internal Server Error: " + ErrSetUnavailable.Error()},
		{200, 0, `{"spec":{}}`, "error: no spec.replicas"},
		{200, 0, `<html>`, "error: read StatefulSet kv"},
	} {
		s, asked := kubernetes(t, c.status, c.answer)
		pods, err := s.Pods(t.Context())
		if says, fails := strings.CutPrefix(c.want, "error: "); fails {
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%d %s: %v, want %q", c.status, c.answer, err, says)
			}
			continue
		}
		var gone []string
		for _, name := range []string{"kv-0", "kv-1", "kv-2", "kv-3", "kv-4", "kv-04", "other-9"} {
			if err == nil && pods.Gone(name) {
				gone = append(gone, name)
			}
		}
		if got := strings.Join(gone, " "); err != nil || got != c.want || pods.First() != c.first {
			t.Errorf("%d %s: %q are gone, the first is %d, %v, want %q", c.status, c.answer, got,
				pods.First(), err, c.want)
		}
		const want = "GET /apis/apps/v1/namespaces/here/statefulsets/kv Bearer secret"
		if *asked != want {
			t.Errorf("request was %q, want %q", *asked, want)
		}
	}
}

func TestWrongPods(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	for member, want := range map[string]string{
		"a": "named kv-0, kv-1 and so on", "kv-x": "--name", "kv-1": "must run in a Kubernetes pod",
	} {
		if _, err := NewStatefulSet("kv", member); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", member, err, want)
		}
	}
}

// TestWithoutAnAccount checks the error for a pod without service account credentials.
func TestWithoutAnAccount(t *testing.T) {
	s, _ := kubernetes(t, 200, "")
	s.dir = t.TempDir()
	if _, err := s.Pods(t.Context()); err == nil ||
		!strings.Contains(err.Error(), "automountServiceAccountToken") {
		t.Error(err)
	}
}

func TestHasRetainedVolume(t *testing.T) {
	for replicas, want := range map[int]bool{1: true, 3: false} {
		s, asked := kubernetes(t, 200, fmt.Sprintf(
			`{"spec":{"replicas":%d,"volumeClaimTemplates":[{"metadata":{"name":"d"}}]}}`, replicas))
		pods, _ := s.Pods(t.Context())
		got, err := s.HasRetainedVolume(t.Context(), pods)
		const claim = "/api/v1/namespaces/here/persistentvolumeclaims/d-kv-1 "
		if err != nil || got != want || strings.Contains(*asked, claim) != want {
			t.Errorf("%d replicas: %t, %v after %s", replicas, got, err, *asked)
		}
	}
}

func TestPeerURLs(t *testing.T) {
	set := StatefulSet{name: "kv", ordinal: 1}
	of := set.PeerURLs([]string{"https://kv-1.members.copy.svc:2380", "http://10.0.0.1:2380"})
	for pod, want := range map[string]string{
		"kv-10": "https://kv-10.members.copy.svc:2380", "external": "",
	} {
		if got := strings.Join(of(pod), ","); got != want {
			t.Errorf("%s: %q, want %q", pod, got, want)
		}
	}
}
