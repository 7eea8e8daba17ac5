package tenants

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/lab/harness"
)

// root is a root cluster and its operator.
type root struct{ *harness.Cluster }

func newRoot(t *testing.T, cfg harness.Config) root {
	cfg.SeparateHosts, cfg.Flags = true, append(cfg.Flags, "--bcrypt-cost=4")
	cfg.Poll = cmp.Or(cfg.Poll, harness.DefaultPoll)
	cfg.Poll.Attempt = cfg.Poll.Timeout / 2 // an attempt may include a handshake and a full scrape
	return root{harness.NewCluster(t, cfg)}
}

func (r root) file(name string) string { return filepath.Join(r.Dir, name) }

func (r root) read(name string) string {
	text, _ := os.ReadFile(r.file(name)) // it may not have been written yet
	return string(text)
}

// start starts all machines with further flags.
func (r root) start(flags ...string) {
	for _, m := range r.Members {
		m.Flags = append(m.Flags, flags...)
	}
	r.StartReady(r.Members...)
}

// kvorum runs a command line on the root, unless it has endpoints or credentials of its own.
func (r root) kvorum(line string) (string, error) {
	args := strings.Fields(line)
	flags := slices.DeleteFunc(r.ClientFlags(r.Endpoints()...), func(flag string) bool {
		name, _, _ := strings.Cut(flag, "=")
		return strings.Contains(line, name+"=")
	})
	args = slices.DeleteFunc(args, func(arg string) bool { return arg == "--user=" }) // no user
	out, err := r.Run(slices.Concat([]string{harness.Program(r.T, "kvorum")}, args, flags)...)
	return out.Stdout + out.Stderr, err
}

// succeeds runs a command whose output must contain want.
func (r root) succeeds(line, want string) string {
	r.T.Helper()
	out, err := r.kvorum(line + " --timeout=1m")
	if err != nil || !strings.Contains(out, want) {
		r.T.Fatalf("%s: %v: expected %q in:\n%s", line, err, want, out)
	}
	return out
}

// fails runs a command whose error must contain want.
func (r root) fails(line, want string) {
	r.T.Helper()
	if out, err := r.kvorum(line); err == nil || !strings.Contains(out, want) {
		r.T.Fatalf("%s: expected a failure with %q:\n%s", line, want, out)
	}
}

// create creates a logical cluster, and returns its URL on the first machine.
func (r root) create(line string) string {
	r.T.Helper()
	port := harness.Port(r.T)
	r.succeeds("cluster create "+line+" --port="+port, "created")
	return r.URL("127.0.0.1:" + port)
}

// certificate returns the TLS configuration and the flags of a new client certificate.
func (r root) certificate(name string) (*tls.Config, string) {
	pair := r.CA.Issue(name, name)
	config, err := tlsconfig.Options{
		TrustedCAFile: r.CA.File, CertFile: pair.Cert, KeyFile: pair.Key,
	}.Client()
	harness.Must(r.T, err)
	return config(), " --cert=" + pair.Cert + " --key=" + pair.Key + " --user="
}

// get returns the status and the body of an HTTP response.
func (r root) get(secure *tls.Config, url string) (string, error) {
	req, err := http.NewRequestWithContext(r.Ctx, http.MethodGet, url, nil)
	harness.Must(r.T, err)
	transport := &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.Status + "\n" + string(body), err
}

func TestOperatorNeedsNoTenantKey(t *testing.T) {
	t.Parallel()
	r := newRoot(t, harness.Config{Size: 2, Security: harness.MutualTLS})
	r.Members[0].Flags = append(r.Members[0].Flags, "--audit-log="+r.file("audit"))
	r.start()
	r.AwaitMetric("kvorum_feature_level", level.Max)
	r.Members = r.Members[:1] // so that every request is passed to the other machine
	r.create("a --machines=m2 --client-name=first --quota=1MiB")
	secure, asFirst := r.certificate("first")
	cfg := r.ClientConfig(r.Endpoints()...)
	cfg.TLS = secure
	tenant := harness.Connect(t, cfg)
	overflow := func() {
		_, err := tenant.Put(r.Ctx, "big", strings.Repeat(rand.Text(), 50_000))
		if !strings.Contains(fmt.Sprint(err), "space exceeded") {
			t.Fatalf("a write beyond the quota: %v", err)
		}
	}
	r.succeeds("put k v"+asFirst, "")

	lines := []string{
		"alarm disarm --cluster=a", "compact 2 --cluster=a", "cluster metrics a",
		"snapshot save a.db --cluster=a", "cluster update a --client-name=first --client-name=next",
	}
	for _, line := range lines {
		r.fails(line, "enable authentication in the root")
	}
	r.EnableAuth("secret")
	overflow()
	r.succeeds("alarm list --cluster=a", "NOSPACE")
	for i, want := range []string{"NOSPACE", "compacted", "compact_revision 2", "saved", "next"} {
		r.fails(lines[i]+" --user=", "etcdserver: ")
		r.succeeds(lines[i], want)
	}
	asRoot, _ := r.certificate("root")
	page, err := r.get(asRoot, r.Endpoints()[0]+"/console/v1/clusters/a/metrics")
	if !strings.Contains(page, "compact_revision 2") {
		t.Errorf("a scrape through the root: %v: %.200s", err, page)
	}
	r.succeeds("put k v"+asFirst, "")
	overflow()
	r.succeeds("cluster update a --quota=8MiB", "")
	r.succeeds("put k raised"+asFirst, "")
	for _, operation := range []string{
		"ClusterAlarms", "ClusterCompact", "ClusterMetrics", "ClusterStatus", "Snapshot",
	} {
		r.UntilTrue(operation+" is audited", func() bool {
			return strings.Contains(r.read("audit"), `"`+operation+`"`)
		})
	}

	// A removed name loses its connections, and does not reach the root until it is released.
	r.succeeds("cluster update a --client-name=next", "")
	ctx, cancel := context.WithTimeout(r.Ctx, 300*time.Millisecond)
	defer cancel()
	if _, err := tenant.Get(ctx, "k", clientv3.WithSerializable()); err == nil {
		t.Error("the removed certificate is still connected")
	}
	if _, err := r.get(secure, r.Endpoints()[0]+"/version"); err == nil {
		t.Error("the removed certificate is admitted")
	}
	_, asNext := r.certificate("next")
	r.succeeds("get k"+asNext, "raised")
	r.succeeds("cluster update a --release-names", "")
	r.fails("get k"+asFirst, "permission denied")
	r.fails("cluster update a --no-client-names", "enable authentication in a first")
	r.fails("cluster create open --port="+harness.Port(t), "specify --root-password")
}

func TestClosedFromTheStart(t *testing.T) {
	t.Parallel()
	r := newRoot(t, harness.Config{Size: 1})
	r.start()
	r.succeeds("cluster create open --port="+harness.Port(t), "anyone who can connect")
	r.succeeds("put k imported", "")
	r.succeeds("user add root --no-password", "")
	r.succeeds("snapshot save open.db --root-only", "")
	r.Stop(r.Members...)
	r.start("--forbid-open-clusters")
	for _, source := range []string{"", " --from-snapshot=open.db"} {
		r.fails("cluster create a --port="+harness.Port(t)+source, "specify --root-password")
	}

	at := " --endpoints=" + r.create("a --from-snapshot=open.db --root-password=first")
	r.fails("get k"+at, "user name is empty")
	at += " --user=root:first"
	r.succeeds("get k"+at, "imported")
	r.fails("auth disable"+at, "--forbid-open-clusters")
	r.succeeds("snapshot save closed.db"+at, "")
	for line, password := range map[string]string{
		"b --from-snapshot=closed.db":                        "first",
		"c --from-snapshot=closed.db --root-password=second": "second",
		"d --root-password=third":                            "third",
	} {
		at := " --endpoints=" + r.create(line)
		r.fails("put k v"+at, "user name is empty")
		r.succeeds("put k v --user=root:"+password+at, "")
	}
}

func TestTenantSeesNothingOfTheMachine(t *testing.T) {
	t.Parallel()
	r := newRoot(t, harness.Config{Size: 2, Security: harness.MutualTLS})
	metrics := "https://" + harness.Ports(t, 1)[0]
	r.Members[0].Flags = append(r.Members[0].Flags, "--listen-metrics-urls="+metrics)
	harness.Must(t, os.Mkdir(r.file("witness"), 0o700))
	r.start("--archive="+r.file("archive"), "--witness="+r.file("witness"), "--enable-pprof",
		"--memory-budget=512MiB")
	url := r.create("a --client-name=a --replicas=2")
	r.create("neighbor --replicas=1")
	secure, asTenant := r.certificate("a")
	if _, err := r.get(secure, metrics+"/metrics"); err == nil {
		t.Error("the tenant reaches the metrics port")
	}
	if page, err := r.get(r.TLS, metrics+"/metrics"); !strings.Contains(page, "process_cpu") {
		t.Errorf("the operator's scrape: %v: %.200s", err, page)
	}
	private := regexp.MustCompile(`.{0,80}(neighbor|memstats|process_|go_memstats|os_fd|` +
		`kvorum_memory|"(free_bytes|memory_bytes|cpus)": ?[1-9]|` + regexp.QuoteMeta(r.Dir) + `)`)
	for _, path := range []string{
		"/metrics", "/debug/vars", "/console/v1/cluster", "/console/v1/member",
		"/console/v1/archive", "/console/v1/entries", "/console/v1/clusters",
		"/console/v1/raft", "/console/v1/metrics", "/console/v1/top",
	} {
		page, err := r.get(secure, url+path)
		if leak := private.FindString(page); leak != "" || !strings.HasPrefix(page, "200") {
			t.Errorf("%s: %v: %.15s: %s", path, err, page, leak)
		}
	}
	r.succeeds("snapshot save a.db"+asTenant, "saved")
	if strings.Contains(r.read("a.db"), r.Dir) {
		t.Error("the tenant's snapshot has a path of the machine")
	}
	out, _ := r.kvorum("status -o json" + asTenant) // it need not be healthy yet
	if leak := private.FindString(out); leak != "" || !strings.Contains(out, "m2") {
		t.Errorf("status shows %q in:\n%s", leak, out)
	}
}

func TestRootsMetricsRequireTheRootRole(t *testing.T) {
	t.Parallel()
	r := newRoot(t, harness.Config{Size: 1})
	metrics := "http://" + harness.Ports(t, 1)[0]
	r.start("--enable-pprof", "--listen-metrics-urls="+metrics)
	url := r.Endpoints()[0]
	r.EnableAuth("secret")
	expect := func(status, url string) {
		t.Helper()
		r.UntilTrue(url+" returns "+status, func() bool {
			page, _ := r.get(nil, url)
			return strings.HasPrefix(page, status)
		})
	}
	expect("200", url+"/metrics")
	tenant := r.create("a --root-password=own")
	for _, path := range []string{"/metrics", "/debug/vars", "/debug/pprof/cmdline"} {
		expect("401", url+path)
		expect("401", strings.Replace(url, "//", "//root:own@", 1)+path)
		expect("200", strings.Replace(url, "//", "//root:secret@", 1)+path)
	}
	expect("401", r.Members[0].PeerURL()+"/metrics")
	for _, open := range []string{url + "/readyz", metrics + "/metrics", tenant + "/metrics"} {
		expect("200", open)
	}
	r.fails("auth disable --user=root:own --endpoints="+tenant, "--forbid-open-clusters")

	r.Stop(r.Members...)
	r.start("--forbid-open-clusters=false")
	expect("200", url+"/metrics")
	r.succeeds("cluster create open --port="+harness.Port(t), "anyone who can connect")
}
