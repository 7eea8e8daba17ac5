package node

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
)

func TestJoinDetectsTheProtocol(t *testing.T) {
	peer := func(status int, marker *etcdpeer.Marker) bootstrap.Member {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if marker != nil {
				etcdpeer.SetMarker(w.Header(), *marker)
			}
			w.WriteHeader(status)
			fmt.Fprint(w, `{"etcdserver":"3.6.8","etcdcluster":"3.6.0"}`)
		}))
		t.Cleanup(s.Close)
		return bootstrap.Member{PeerURLs: []string{s.URL}}
	}
	etcd, starting := peer(200, nil), peer(503, nil)
	following := peer(200, &etcdpeer.Marker{Cluster: 7})
	native := peer(200, &etcdpeer.Marker{Cluster: 7, CutOver: true})
	foreign := peer(200, &etcdpeer.Marker{Cluster: 8, CutOver: true})
	for i, c := range []struct {
		members    []bootstrap.Member
		etcd, fail bool
	}{
		{members: []bootstrap.Member{etcd, starting, foreign}, etcd: true},
		{members: []bootstrap.Member{following}, etcd: true},
		{members: []bootstrap.Member{etcd, native}},
		{members: []bootstrap.Member{starting, foreign}, fail: true},
	} {
		e := joiner{&Config{Entry: Entry{AskMax: time.Nanosecond}}} // a single attempt
		got, err := e.usesEtcdProtocol(t.Context(), &bootstrap.Cluster{ID: 7, Members: c.members})
		if got != c.etcd || (err != nil) != c.fail {
			t.Errorf("case %d: got %t, %v", i, got, err)
		}
	}
}

func TestQueryIsRetriedUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := joiner{&Config{}}.retryQuery(t.Context(), func() (bool, error) {
			return true, context.DeadlineExceeded
		})
		if took := time.Since(began); err == nil || took != queryTimeout {
			t.Errorf("gave up after %v: %v", took, err)
		}
	})
}
