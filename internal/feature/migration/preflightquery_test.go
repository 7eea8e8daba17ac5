package migration

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

func init() { queryTimeout = time.Minute } // all peers in these tests respond or refuse at once

// fakePeer serves what a member reports at its peer and client URLs.
type fakePeer struct {
	server, cluster, unhealthy, v2Key, size string
	downgrading, hasQuorum                  bool
	marker                                  etcdpeer.Marker
}

func (f fakePeer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch path := r.URL.Path; {
	case path == "/version":
		if f.marker.Cluster != 0 {
			etcdpeer.SetMarker(w.Header(), f.marker)
		}
		fmt.Fprintf(w, `{"etcdserver":%q,"etcdcluster":%q}`, f.server, f.cluster)
	case path == "/downgrade/enabled":
		fmt.Fprint(w, f.downgrading)
	case path == "/health" && f.marker.Cluster == 0:
		fmt.Fprintf(w, `{"health":"%t","reason":%q}`, f.unhealthy == "", f.unhealthy)
	case path == "/metrics":
		fmt.Fprintf(w, "# HELP\netcd_mvcc_db_total_size_in_bytes %s\n", f.size)
	case path == "/v2/keys/" && f.v2Key != "":
		fmt.Fprintf(w, `{"node":{"dir":true,"nodes":[{"key":"/d","dir":true},{"key":%q}]}}`,
			f.v2Key)
	case path == "/raft/probing", path == "/health" && f.hasQuorum:
		fmt.Fprint(w, "{}")
	default:
		http.NotFound(w, r)
	}
}

func serve(t *testing.T, f fakePeer) []string {
	s := httptest.NewServer(f)
	t.Cleanup(s.Close)
	return []string{s.URL}
}

// freeSpace is a file system with 1 GiB of free space.
type freeSpace struct{ vfs.FS }

func (freeSpace) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1 << 30}, nil
}

func expect(t *testing.T, name any, err error, want string) {
	t.Helper()
	if (err != nil) != (want != "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%+v: got %v, want %q", name, err, want)
	}
}

func TestJoiningMemberIsBlocked(t *testing.T) {
	good := fakePeer{server: "3.5.21", cluster: "3.5.0", size: "4e+08"}
	start := Preflight{
		FS: freeSpace{vfs.NewMem()}, DataDir: "a/b", Logger: slog.New(slog.DiscardHandler),
	}
	join := func(other fakePeer) error {
		a, b := serve(t, good), serve(t, other)
		err := start.CheckJoin(t.Context(),
			[]etcdsnap.Member{{PeerURLs: a, ClientURLs: a}, {PeerURLs: b, ClientURLs: b}})
		if err != nil && !errors.Is(err, ErrBlocked) {
			t.Errorf("%+v: %v", other, err)
		}
		return err
	}
	for other, want := range map[fakePeer]string{
		good: "",
		{}:   "", // not a valid response
		{server: "3.5.9", cluster: "3.5.0", unhealthy: "RAFT NO LEADER"}: "",
		{server: "3.5.21", cluster: "3.5.0", unhealthy: "ALARM NOSPACE"}: "alarm disarm",
		{server: "3.5.21", cluster: "3.5.0", downgrading: true}:          "downgrade cancel",
		{server: "3.5.21", cluster: "3.5.0", v2Key: "/old"}:              `v2 keys, such as "/old"`,
		{server: "3.5.21", cluster: "3.5.0", size: "5e+08"}:              "free disk space",
		{server: "3.5.21", cluster: "3.4.0"}:                             "cluster version is 3.4",
		{server: "3.4.23", cluster: "not_decided"}:                       "upgrade it to 3.5.8",
		{server: "3.5.7", cluster: "3.5.0"}:                              "upgrade it to 3.5.8",
		{server: "3.6.1", cluster: "3.5.0"}:                              "finish that upgrade",
		{server: "3.8.0", cluster: "3.5.0"}:                              "upgrade Kvorum",
	} {
		expect(t, other, join(other), want)
	}
	start.Memory = Memory{LimitBytes: 64 << 20}
	expect(t, start.Memory, join(good), "") // its etcd has stopped, so it only warns
}

func TestOnlyARunningEtcdPeerMakesAProblemBlock(t *testing.T) {
	for other, want := range map[string]string{
		memberspb.RunsEtcd:    "[warning warning failed failed ok failed warning]",
		memberspb.RunsKvorum:  "[warning warning warning warning ok warning warning]",
		memberspb.RunsUnknown: "[warning unchecked warning warning warning ok warning warning]",
	} {
		facts := Facts{Starting: true}
		facts.Members.Value = []CheckedMember{
			{Self: true, Runs: memberspb.RunsEtcd, Version: "3.5.7"},
			{Runs: other, Version: "3.5.21", Unhealthy: Fact[error]{Value: io.EOF}},
		}
		facts.Alarms.Value, facts.Downgrading.Value = []string{"NOSPACE"}, true
		facts.Disk.Value, facts.Memory.Value = Disk{1 << 30, 2 << 30}, Memory{LimitBytes: 64 << 20}
		var got []Verdict
		for _, f := range facts.Check() {
			got = append(got, f.Result)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("next to %s: got %v, want %s", other, got, want)
		}
		facts.Starting = false
		for _, f := range facts.Check() {
			if f.Result == Warning {
				t.Errorf("next to %s: migrate check only warns: %+v", other, f)
			}
		}
	}
}

func TestDiskAndMemory(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		free, limit, budget int64
		want                string
	}{
		{gib, gib, 2 * gib, "failed failed"},
		{3 * gib, gib, -1, "warning ok"},
		{4 * gib, gib, gib / 2, "ok ok"},
	} {
		var facts Facts
		facts.Disk.Value, facts.Memory.Value = Disk{gib, c.free}, Memory{c.limit, c.budget, 1 << 20}
		f := facts.Check()
		if got := fmt.Sprint(f[len(f)-2].Result, " ", f[len(f)-1].Result); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRollbackIsRejectedWhileKvorumHasAQuorum(t *testing.T) {
	kvorum := func(cluster uint64, cutOver, hasQuorum bool) []string {
		return serve(t, fakePeer{
			server: "3.7.0", marker: etcdpeer.Marker{Cluster: cluster, CutOver: cutOver},
			hasQuorum: hasQuorum,
		})
	}
	mutual := httptest.NewUnstartedServer(fakePeer{})
	mutual.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	mutual.Config.ErrorLog = log.New(io.Discard, "", 0)
	mutual.StartTLS()
	t.Cleanup(mutual.Close)
	stopped, secured := []string{"unixs://" + t.TempDir() + "/peer"}, []string{mutual.URL}
	etcd := serve(t, fakePeer{server: "3.5.21"})
	for name, c := range map[string]struct {
		b, c      []string
		following bool
		want      string
	}{
		"quorum":              {b: stopped, c: kvorum(7, true, true), want: "c runs Kvorum"},
		"no quorum":           {b: stopped, c: kvorum(7, true, false)},
		"another cluster":     {b: stopped, c: kvorum(8, true, true)},
		"before the cutover":  {b: etcd, c: kvorum(7, false, true), following: true},
		"all stopped":         {b: stopped, c: stopped},
		"rolled back":         {b: etcd, c: etcd},
		"mTLS":                {b: secured, c: secured, want: "--peer-cert-file"},
		"mTLS, a minority":    {b: secured, c: stopped},
		"mTLS, still on etcd": {b: secured, c: secured, following: true},
	} {
		self := datadir.Identity{Cluster: 7, Member: 1, Etcd: datadir.Etcd{Following: c.following}}
		err := CheckRollback(t.Context(),
			func() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }, self,
			[]store.Member{
				{ID: 1, PeerURLs: kvorum(7, true, true)}, {ID: 2, Name: "b", PeerURLs: c.b},
				{ID: 3, Name: "c", PeerURLs: c.c},
			})
		expect(t, name, err, c.want)
	}
}
