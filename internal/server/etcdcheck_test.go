package server

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/migration/etcdpeer"
)

// fakeEtcd serves what an etcd member reports at its peer and client URLs.
type fakeEtcd struct {
	server, cluster, unhealthy string
	downgrading                bool
}

func (f fakeEtcd) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/version":
		fmt.Fprintf(w, `{"etcdserver":%q,"etcdcluster":%q}`, f.server, f.cluster)
	case "/downgrade/enabled":
		fmt.Fprint(w, f.downgrading)
	case "/health":
		fmt.Fprintf(w, `{"health":"%t","reason":%q}`, f.unhealthy == "", f.unhealthy)
	}
}

func TestEtcdClusterBlocksTheMigration(t *testing.T) {
	good := fakeEtcd{server: "3.5.21", cluster: "3.5.0"}
	for other, want := range map[fakeEtcd]string{
		good: "",
		{}:   "", // not a valid response
		{server: "3.5.9", cluster: "3.5.0", unhealthy: "RAFT NO LEADER"}: "",
		{server: "3.5.21", cluster: "3.5.0", unhealthy: "ALARM NOSPACE"}: "alarm disarm",
		{server: "3.5.21", cluster: "3.5.0", downgrading: true}:          "downgrade cancel",
		{server: "3.5.21", cluster: "3.4.0"}:                             "cluster version is 3.4",
		{server: "3.4.23", cluster: "not_decided"}:                       "upgrade it to 3.5.8",
		{server: "3.5.7", cluster: "3.5.0"}:                              "upgrade it to 3.5.8",
		{server: "3.6.1", cluster: "3.5.0"}:                              "finish that upgrade",
		{server: "3.8.0", cluster: "3.5.0"}:                              "upgrade Kvorum",
	} {
		var reports []etcdReport
		for _, f := range []fakeEtcd{good, other} {
			s := httptest.NewServer(f)
			t.Cleanup(s.Close)
			var r etcdReport
			r.query(t.Context(), etcdpeer.NewClient(nil, Config{}.PeerDialer),
				etcdpeer.Member{PeerURLs: []string{s.URL}, ClientURLs: []string{s.URL}})
			reports = append(reports, r)
		}
		err := checkEtcdReports(reports, true) // the members' responses are newer
		if errors.Is(err, ErrMigrationBlocked) != (want != "") ||
			!strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: got %v, want %q", other, err, want)
		}
	}
	if err := checkEtcdReports(nil, true); !errors.Is(err, ErrMigrationBlocked) {
		t.Errorf("with an alarm in the member's own database: %v", err)
	}
}
