package workload

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// TestRESTFailsOver checks failover from a dead member, and basic authentication.
func TestRESTFailsOver(t *testing.T) {
	good := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("X-Kvorum-Revision", "7")
		fmt.Fprint(w, "value")
	}))
	defer good.Close()
	const nobody = "127.0.0.1:0"
	rest := NewREST(client.Config{
		Endpoints: []string{nobody, good.URL}, User: "ann", Password: "secret",
	}, 1)
	defer rest.Close()
	c := rest.client(0)
	put, err := c.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: []byte("value")})
	if err != nil || put.Header.Revision != 7 || c.at != 1 {
		t.Errorf("a write that begins at a dead member: %v, %v, then at %d", put, err, c.at)
	}
	got, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
	if err != nil || string(got.Kvs[0].Value) != "value" {
		t.Errorf("a read: %v, %v", got, err)
	}
	alone := NewREST(client.Config{Endpoints: []string{nobody, nobody}}, 1).client(0)
	if _, err := alone.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}); !unsent(err) {
		t.Errorf("with no reachable member: %v", err)
	}
}

// TestRESTCheck checks that Check rejects etcd, which has no /kv/, but not a member that is down or
// lacks the key.
func TestRESTCheck(t *testing.T) {
	etcd := httptest.NewServer(http.NotFoundHandler())
	defer etcd.Close()
	kvorum := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Kvorum-Revision", "7")
		w.WriteHeader(http.StatusNotFound)
	}))
	defer kvorum.Close()
	check := func(endpoints ...string) error {
		rest := NewREST(client.Config{Endpoints: endpoints}, 1)
		defer rest.Close()
		return rest.Check(t.Context())
	}
	if err := check("127.0.0.1:0", kvorum.URL); err != nil {
		t.Error(err)
	}
	if err := check(kvorum.URL, etcd.URL); !errors.As(err, new(*usage.Error)) ||
		!strings.Contains(err.Error(), etcd.URL) {
		t.Errorf("at etcd: %v", err)
	}
}
