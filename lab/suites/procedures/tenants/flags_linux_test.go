package tenants

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/lab/harness"
)

// meaning is what a server flag means for a logical cluster.
type meaning string

const (
	inherited meaning = "applies to each member as it does to the root's"
	defaulted meaning = "applies unless the cluster has a setting of its own"
	derived   meaning = "gives each cluster a port, a file or a location of its own"
	shared    meaning = "applies to the machine as a whole"
	managing  meaning = "decides how the root manages its clusters"
	rootOnly  meaning = "has no effect on logical clusters"
	founding  meaning = "decides how the root finds or recovers its cluster, and nothing else"
)

// meanings lists every flag that has an effect. An asterisk matches any text.
var meanings = map[meaning]string{
	inherited: `name heartbeat-interval election-timeout snapshot-count snapshot-catchup-entries
		max-txn-ops max-request-bytes max-concurrent-streams grpc-keepalive-* enable-grpc-gateway
		console-read-only feature-gates cors host-whitelist bcrypt-cost auth-token-ttl metrics
		warning-* corrupt-check-time compact-hash-check-time watch-* hold-upgrade user-rate-limits
		max-leases audit-log-* archive-* snapshot-send-rate kubernetes-shares strict-health
		strict-startup`,
	defaulted: `quota-backend-bytes auto-compaction-*`,
	derived:   `data-dir listen-client-urls advertise-client-urls archive audit-log witness`,
	shared: `listen-peer-urls initial-advertise-peer-urls listen-client-http-urls listen-rest-urls
		cert-file key-file trusted-ca-file client-* peer-* auto-tls self-signed-cert-validity
		cipher-suites tls-* logger log-* enable-log-rotation memory-budget fair-scheduling
		kernel-tuning stop-with-stdin config-file version help shared-crl-file`,
	managing: `zone forbid-open-clusters autopilot autopilot-if-new autopilot-rebuild-after
		share-process-metrics reserve-quotas`,
	rootOnly: `wal-dir auth-token enable-pprof listen-metrics-urls *distributed-tracing*
		socket-reuse-* strict-reconfig-check max-learners leader-priority remove-dead-*
		autopilot-replace-interval unsafe-no-fsync`,
	founding: `initial-cluster* initial-snapshot initial-root-password discover* bootstrap-expect
		join* auto-join learner statefulset* force-new-cluster autopilot-marker etcd-version
		strict-auth raise-cluster-version`,
}

// form is a documented form of some flags. The machine runs in the test's directory, and uses
// mutual TLS unless the form has --auto-tls. check, if not nil, verifies the meaning.
type form struct {
	flags string
	check func(machine)
}

// forms omits the values that follow from a flag's kind and choices; see allForms.
var forms = []form{
	{"--quota-backend-bytes=8000000", serves("/metrics", "quota_backend_bytes 8e+06")},
	{"--quota-backend-bytes=-1", serves("/metrics", "quota_backend_bytes -1")},
	{"--auto-compaction-retention=1s", serves("/metrics", "compact_revision 2")},
	{"--auto-compaction-retention=1", nil},
	{"--auto-compaction-mode=revision --auto-compaction-retention=1000", nil},
	{"--max-request-bytes=2000", rejects("put k "+strings.Repeat("v", 3000), "too large")},
	{"--max-txn-ops=1 --max-concurrent-streams=8 --max-leases=10 --auth-token-ttl=60", nil},
	{"--snapshot-count=10 --snapshot-catchup-entries=10 --snapshot-send-rate=65536", nil},
	{"--heartbeat-interval=20 --election-timeout=100", nil},
	{"--grpc-keepalive-min-time=1s --grpc-keepalive-interval=0 --grpc-keepalive-timeout=0", nil},
	{"--corrupt-check-time=1s --compact-hash-check-time=1s", nil},
	{"--feature-gates=InitialCorruptCheck=true",
		serves("/metrics", `CorruptCheck",stage="ALPHA"} 1`)},
	{"--warning-apply-duration=1ns --warning-unary-request-duration=1ns", nil},
	{"--watch-progress-notify-interval=1s --user-rate-limits=batch=500,*=5000", nil},
	{"--console-read-only", serves("/console/settings.json", `"read_only":true`)},
	{"--enable-pprof", serves("/debug/pprof/", "404")},
	{"--metrics=extensive", serves("/metrics", "grpc_server_handling_seconds")},
	{"--cors=* --host-whitelist=*", nil},
	{"--cors=https://a.example --host-whitelist=a.example", nil},
	{"--wal-dir=wal", writes("m1.data/clusters/a-*/1/log/*", "")},
	{"--auth-token=jwt,priv-key=$KEY,sign-method=HS256", nil},
	{"--memory-budget=64MiB", nil}, {"--memory-budget=auto", nil}, {"--memory-budget=off", nil},

	{"--audit-log=audit --audit-log-max-size=0", writes("audit.a-*", `"a/m1"`)},
	{"--audit-log=stdout --audit-log-reads=* --audit-log-max-files=1", writes("m1.log", `"a/m1"`)},
	{"--audit-log=/dev/stdout", writes("m1.log", `"a/m1"`)},
	{"--audit-log=pipe", writes("piped", `"a/m1"`)},
	{"--archive=./archive --archive-try-interval=0s", writes("archive/clusters/a-*/*", "")},
	{"--archive=./archive --archive-key=age.key --archive-all-days=1 --archive-daily-days=2 " +
		"--archive-weekly-days=7", writes("archive/clusters/a-*/*", "")},
	{"--archive=$S3", serves("/metrics", "kvorum_archive_restorable 1")},
	{"--witness=.", nil}, {"--witness=$S3", nil},
	{"--log-outputs=server.log --enable-log-rotation --log-rotation-config-json={}",
		writes("server.log", `"cluster":"a"`)},
	{"--log-outputs=stdout", writes("m1.log", `"cluster":"a"`)},

	{"--listen-client-urls=$CLIENT,unix://client.sock:0", nil},
	{"--listen-client-urls=$CLIENT,http://$ADDRESS", nil},
	{"--listen-client-http-urls=https://$ADDRESS", serves("/version", "200")},
	{"--listen-rest-urls=https://$ADDRESS", nil},
	{"--listen-metrics-urls=http://$ADDRESS", nil},
	{"--client-cert-allowed-cn=member --peer-cert-allowed-cn=member", nil},
	{"--client-cert-allowed-hostname=127.0.0.1 --peer-cert-allowed-hostname=127.0.0.1", nil},
	{"--client-cert-file=$CERT --client-key-file=$KEY --peer-client-cert-file=$CERT " +
		"--peer-client-key-file=$KEY", nil},
	{"--client-crl-file=$CRL --peer-crl-file=$CRL --shared-crl-file=$CRL", nil},
	{"--tls-max-version=TLS1.2 --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", nil},
	{"--auto-tls --peer-auto-tls --self-signed-cert-validity=2", nil},
	{"--enable-distributed-tracing --distributed-tracing-address=$ADDRESS " +
		"--distributed-tracing-service-name=a --distributed-tracing-instance-id=b " +
		"--distributed-tracing-sampling-rate=1000000", nil},

	{"--autopilot --autopilot-rebuild-after=1h --autopilot-replace-interval=1m --zone=a/1", nil},
	{"--max-learners=0 --leader-priority=5 --remove-dead-after=1m --remove-dead-floor=1", nil},
}

// formless lists the flags that need no form: every test sets them, they only supply other flags,
// or they end the process. A new root with --hold-upgrade cannot have logical clusters.
const formless = `name data-dir listen-peer-urls initial-advertise-peer-urls advertise-client-urls
	cert-file key-file trusted-ca-file peer-cert-file peer-key-file peer-trusted-ca-file bcrypt-cost
	config-file version help stop-with-stdin hold-upgrade`

func matches(patterns, name string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		found, _ := filepath.Match(pattern, name)
		return found
	})
}

// allForms checks the tables, and adds the values of boolean flags and of those with choices.
func allForms(t *testing.T) []form {
	all := slices.Clone(forms)
	for _, f := range config.Flags() {
		found := slices.DeleteFunc(slices.Collect(maps.Keys(meanings)), func(m meaning) bool {
			return !matches(meanings[m], f.Name)
		})
		named := regexp.MustCompile("--" + f.Name + "( |=|$)")
		switch {
		case f.NoEffect != "":
		case len(found) != 1:
			t.Errorf("--%s has the meanings %q: list it once in meanings", f.Name, found)
		case found[0] == founding, matches(formless, f.Name):
		case f.Choices != nil:
			for _, value := range f.Choices {
				all = append(all, form{flags: "--audit-log=audit --" + f.Name + "=" + value})
			}
		case slices.ContainsFunc(forms, func(f form) bool { return named.MatchString(f.flags) }):
		case f.Kind == config.Bool:
			all = append(all, form{flags: fmt.Sprint("--", f.Name, "=", f.Default == "false")})
		default:
			t.Errorf("--%s has no form: add each documented one to forms", f.Name)
		}
	}
	return all
}

func TestEveryFlagHasAMeaning(t *testing.T) { allForms(t) }

func TestTenantRunsWithEveryFlag(t *testing.T) {
	testrun.RequireFull(t)
	for _, f := range allForms(t) {
		t.Run(f.flags, func(t *testing.T) {
			t.Parallel()
			m := startMachine(t, f.flags)
			m.succeeds("put k stored"+m.client, "")
			m.succeeds("get k"+m.client, "stored")
			if f.check != nil {
				f.check(m)
			}
		})
	}
}

// machine has the logical cluster a. client holds the flags that connect to it.
type machine struct {
	root
	url, client string
}

func startMachine(t *testing.T, flags string) machine {
	r := newRoot(t, harness.Config{Size: 1, Security: harness.MutualTLS})
	m, insecure := r.Members[0], ""
	m.Prefix, m.Env = []string{"env", "-C", r.Dir}, harness.BucketCredentials
	if strings.Contains(flags, "--auto-tls") {
		m.Flags, insecure = nil, " --insecure-skip-tls-verify"
	}
	identity, err := age.GenerateX25519Identity()
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(r.file("age.key"), []byte(identity.String()), 0o600))
	copyPipe(t, r.file("pipe"), r.file("piped"))
	values := map[string]string{
		"CERT": r.Certificate.Cert, "KEY": r.Certificate.Key, "CLIENT": m.ClientURL(),
		"ADDRESS": harness.Ports(t, 1)[0], "CRL": r.CA.Revoke("crl", true),
		"S3": harness.NewBucket(t, false, false).Location(),
	}
	flags = os.Expand(flags, func(name string) string { return values[name] })
	harness.Must(t, m.Start(strings.Fields(flags)...))
	r.Until("the root accepts writes", func(context.Context) error {
		_, err := r.kvorum("put k v" + insecure)
		return err
	})
	url := r.create("a --root-password=secret" + insecure)
	return machine{r, url, " --user=root:secret --endpoints=" + url + insecure}
}

// copyPipe creates a named pipe whose contents are copied to a file.
func copyPipe(t *testing.T, pipe, file string) {
	harness.Must(t, syscall.Mkfifo(pipe, 0o600))
	from, err1 := os.OpenFile(pipe, os.O_RDWR, 0)
	to, err2 := os.Create(file)
	harness.Must(t, errors.Join(err1, err2))
	t.Cleanup(func() { _, _ = from.Close(), to.Close() })
	go func() { _, _ = io.Copy(to, from) }()
}

func serves(path, want string) func(machine) {
	return func(m machine) {
		m.UntilTrue(path+" has "+want, func() bool {
			page, _ := m.get(m.TLS, m.url+path)
			return strings.Contains(page, want)
		})
	}
}

func rejects(line, want string) func(machine) {
	return func(m machine) { m.fails(line+m.client, want) }
}

func writes(pattern, want string) func(machine) {
	return func(m machine) {
		m.UntilTrue(pattern+" has "+want, func() bool {
			paths, _ := filepath.Glob(m.file(pattern))
			return paths != nil && strings.Contains(m.read(paths[0][len(m.Dir):]), want)
		})
	}
}
