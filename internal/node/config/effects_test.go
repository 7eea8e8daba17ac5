package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/telemetry/tracing"
	"github.com/kvorum/kvorum/replica/archive"
)

func auditConfig(s *node.Config) any { return s.Server.Audit }

// effects describes how each flag changes the node configuration: got returns before without the
// flag, and after with args.
var effects = map[string]struct {
	args          string
	got           func(s *node.Config) any
	before, after string
}{
	"name": {
		"--name=a", func(s *node.Config) any { return s.Server.Name }, "default", "a",
	},
	"data-dir": {
		"--data-dir=d", func(s *node.Config) any { return s.Server.DataDir }, "default.etcd", "d",
	},
	"fair-scheduling": {
		"--fair-scheduling=false", func(s *node.Config) any { return s.Server.Fairness.Disabled },
		"false", "true",
	},
	"user-rate-limits": {
		"--user-rate-limits=a=b=5,*=9", func(s *node.Config) any { return s.Server.Fairness },
		"{false map[] 0}", "{false map[a=b:5 root:0] 9}",
	},
	"audit-log": {"--audit-log=a", auditConfig, "<nil>", "&{a 104857600 10 <nil> [] false}"},
	"audit-log-reads": {
		"--audit-log=a --audit-log-reads=x/*,*", auditConfig, "<nil>",
		"&{a 104857600 10 <nil> [x/ ] false}",
	},
	"audit-log-max-size": {
		"--audit-log=a --audit-log-max-size=0", auditConfig, "<nil>", "&{a 0 10 <nil> [] false}",
	},
	"audit-log-max-files": {
		"--audit-log=a --audit-log-max-files=2", auditConfig, "<nil>",
		"&{a 104857600 2 <nil> [] false}",
	},
	"audit-log-on-failure": {
		"--audit-log=a --audit-log-on-failure=reject", auditConfig, "<nil>",
		"&{a 104857600 10 <nil> [] true}",
	},
	"forbid-open-clusters": {
		"--forbid-open-clusters", func(s *node.Config) any { return s.ForbidOpenClusters }, "false",
		"true",
	},
	"share-process-metrics": {
		"--share-process-metrics", func(s *node.Config) any { return s.ShareProcessMetrics },
		"false", "true",
	},
	"reserve-quotas": {
		"--reserve-quotas", func(s *node.Config) any { return s.ReserveQuotas }, "false", "true",
	},
	"autopilot-rebuild-after": {
		"--autopilot --autopilot-rebuild-after=1h",
		func(s *node.Config) any { return s.RebuildAfter }, "0s", "1h0m0s",
	},
	"max-concurrent-streams": {
		"--max-concurrent-streams=8",
		func(s *node.Config) any { return s.GRPC.MaxStreams }, "65536", "8",
	},
	"grpc-keepalive-min-time": {
		"--grpc-keepalive-min-time=1s",
		func(s *node.Config) any { return s.GRPC.PingMin }, "5s", "1s",
	},
	"memory-budget": {
		"--memory-budget=128MiB",
		func(s *node.Config) any { return s.Server.MemoryBudgetBytes }, "0", "134217728",
	},
	"listen-rest-urls": {
		"--listen-rest-urls=http://h:1",
		func(s *node.Config) any { return s.REST }, "[]", "[http://h:1]",
	},
	"join": {
		"--join=h:1",
		func(s *node.Config) any { return s.Entry.Join.At }, "[]", "[http://h:1]",
	},
	"join-user": {
		"--join=h:1 --join-user=u:p",
		func(s *node.Config) any { return s.Entry.Join.User }, "", "u",
	},
	"bootstrap-expect": {
		"--bootstrap-expect=3 --discover=h:1",
		func(s *node.Config) any { return s.Entry.Expect }, "0", "3",
	},
	"discover": {
		"--bootstrap-expect=3 --discover=h:1",
		func(s *node.Config) any { return s.Entry.Source != nil }, "false", "true",
	},
	"initial-root-password": {
		"--initial-root-password=p",
		func(s *node.Config) any { return s.RootPassword }, "", "p",
	},
	"archive": {
		"--archive=/a",
		func(s *node.Config) any { return s.Server.Archive != nil }, "false", "true",
	},
	"archive-all-days": {
		"--archive=/a --archive-all-days=1",
		func(s *node.Config) any { return retentionOf(s).All }, "0s", "24h0m0s",
	},
	"archive-daily-days": {
		"--archive=/a --archive-daily-days=9",
		func(s *node.Config) any { return retentionOf(s).Daily }, "0s", "216h0m0s",
	},
	"archive-weekly-days": {
		"--archive=/a --archive-weekly-days=40",
		func(s *node.Config) any { return retentionOf(s).Weekly }, "0s", "960h0m0s",
	},
	"archive-try-interval": {
		"--archive=/a --archive-try-interval=1h",
		func(s *node.Config) any { return s.Server.ArchiveTryInterval }, "0s", "1h0m0s",
	},
	"wal-dir": {
		"--wal-dir=/w", func(s *node.Config) any { return filepath.ToSlash(s.Server.LogDir) }, "",
		"/w",
	},
	"snapshot-count": {
		"--snapshot-count=3", func(s *node.Config) any { return s.Server.Limits.LogFlushBytes },
		"0",
		"768",
	},
	"snapshot-catchup-entries": {
		"--snapshot-catchup-entries=3",
		func(s *node.Config) any { return s.Server.Limits.LogKeepBytes }, "0", "768",
	},
	"heartbeat-interval": {
		"--heartbeat-interval=50", func(s *node.Config) any { return s.Server.TickInterval },
		"100ms",
		"50ms",
	},
	"election-timeout": {
		"--election-timeout=3000", func(s *node.Config) any { return s.Server.ElectionTicks }, "10",
		"30",
	},
	"listen-peer-urls": {
		"--listen-peer-urls=http://h:1", func(s *node.Config) any { return s.Peers },
		"[http://localhost:2380]", "[http://h:1]",
	},
	"listen-client-urls": {
		"--listen-client-urls=http://h:1 --advertise-client-urls=http://h:2",
		func(s *node.Config) any { return s.Clients }, "[http://localhost:2379]", "[http://h:1]",
	},
	"listen-client-http-urls": {
		"--listen-client-http-urls=http://h:1", func(s *node.Config) any { return s.HTTPClients },
		"[]", "[http://h:1]",
	},
	"listen-metrics-urls": {
		"--listen-metrics-urls=http://h:1", func(s *node.Config) any { return s.Metrics }, "[]",
		"[http://h:1]",
	},
	"quota-backend-bytes": {
		"--quota-backend-bytes=53248", func(
			s *node.Config) any {
			return s.Server.Tuning.QuotaBytes
		},
		"0", "53248",
	},
	"kubernetes-shares": {
		"--kubernetes-shares", func(s *node.Config) any { return s.Server.KubernetesShares },
		"false", "true",
	},
	"max-leases": {
		"--max-leases=5", func(s *node.Config) any { return s.Server.MaxLeases }, "0", "5",
	},
	"max-txn-ops": {
		"--max-txn-ops=5", func(s *node.Config) any { return s.Server.MaxTxnOps }, "128", "5",
	},
	"strict-reconfig-check": {
		"--strict-reconfig-check=false", func(
			s *node.Config) any {
			return s.Server.StrictReconfig
		},
		"true", "false",
	},
	"autopilot": {
		"--autopilot", func(s *node.Config) any { return s.Server.Autopilot }, "false", "true",
	},
	"autopilot-if-new": {
		"--autopilot-if-new", func(s *node.Config) any { return s.Server.AutopilotIfNew }, "false",
		"true",
	},
	"autopilot-marker": {
		"--autopilot-marker=/m", func(s *node.Config) any { return s.Marker }, "", "/m",
	},
	"autopilot-replace-interval": {
		"--autopilot-replace-interval=1m",
		func(s *node.Config) any { return s.Server.Tuning.ReplaceInterval }, "5s", "1m0s",
	},
	"hold-upgrade": {
		"--hold-upgrade", func(s *node.Config) any { return s.Server.HoldUpgrade }, "false", "true",
	},
	"strict-auth": {
		"--strict-auth", func(s *node.Config) any { return s.Server.StrictAuth }, "false", "true",
	},
	"raise-cluster-version": {
		"--raise-cluster-version",
		func(s *node.Config) any { return s.Server.RaiseClusterVersion }, "false", "true",
	},
	"leader-priority": {
		"--leader-priority=5", func(s *node.Config) any { return s.Server.LeaderPriority }, "0",
		"5",
	},
	"witness": {
		"--witness=s3://b/p", func(s *node.Config) any { return s.Server.Witness }, "", "s3://b/p",
	},
	"max-learners": {
		"--max-learners=5", func(s *node.Config) any { return s.Server.MaxLearners }, "1", "5",
	},
	"max-request-bytes": {
		"--max-request-bytes=500", func(s *node.Config) any { return s.Server.MaxRequestBytes },
		"1572864", "500",
	},
	"enable-grpc-gateway": {
		"--enable-grpc-gateway=false", func(s *node.Config) any { return s.HTTP.Gateway }, "true",
		"false",
	},
	"initial-advertise-peer-urls": {
		"--initial-advertise-peer-urls=http://h:1",
		func(s *node.Config) any { return s.Server.InitialCluster },
		"map[default:[http://localhost:2380]]", "map[default:[http://h:1]]",
	},
	"initial-cluster": {
		"--initial-cluster=default=http://h:1,b=http://h:2",
		func(s *node.Config) any { return s.Server.InitialCluster },
		"map[default:[http://localhost:2380]]", "map[b:[http://h:2] default:[http://h:1]]",
	},
	"discovery-token": {
		"--discovery-token=t --discovery-endpoints=h:1",
		func(s *node.Config) any { return discoveryOf(s).Token }, "", "t",
	},
	"discovery-endpoints": {
		"--discovery-token=t --discovery-endpoints=h:1",
		func(s *node.Config) any { return discoveryOf(s).Client.Endpoints }, "[]", "[h:1]",
	},
	"discovery-dial-timeout": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-dial-timeout=7s",
		func(s *node.Config) any { return discoveryOf(s).Client.ConnectTimeout }, "0s", "7s",
	},
	"discovery-request-timeout": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-request-timeout=7s",
		func(s *node.Config) any { return discoveryOf(s).RequestTimeout }, "0s", "7s",
	},
	"discovery-insecure-transport": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-insecure-transport=false",
		func(s *node.Config) any { return discoveryOf(s).Secure }, "false", "true",
	},
	"discovery-insecure-skip-tls-verify": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-insecure-skip-tls-verify",
		func(s *node.Config) any { return discoveryOf(s).Options.InsecureSkipVerify }, "false",
		"true",
	},
	"discovery-cert": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-cert=c --discovery-key=k",
		func(s *node.Config) any { return discoveryOf(s).Options.CertFile }, "", "c",
	},
	"discovery-key": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-cert=c --discovery-key=k",
		func(s *node.Config) any { return discoveryOf(s).Options.KeyFile }, "", "k",
	},
	"discovery-cacert": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-cacert=c",
		func(s *node.Config) any { return discoveryOf(s).Options.TrustedCAFile }, "", "c",
	},
	"discovery-user": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-user=u:p",
		func(s *node.Config) any { return discoveryOf(s).Client.User }, "", "u",
	},
	"discovery-password": {
		"--discovery-token=t --discovery-endpoints=h:1 --discovery-user=u --discovery-password=p:q",
		func(s *node.Config) any { return discoveryOf(s).Client.Password }, "", "p:q",
	},
	"discovery-srv": {
		"--discovery-srv=d", func(s *node.Config) any { return domainOf(s.Entry.SRV) }, "", "d",
	},
	"discovery-srv-name": {
		"--discovery-srv=d --discovery-srv-name=x",
		func(s *node.Config) any { return domainOf(s.Entry.SRV) }, "", "d/x",
	},
	"initial-cluster-token": {
		"--initial-cluster-token=t", func(
			s *node.Config) any {
			return s.Server.InitialClusterToken
		},
		"etcd-cluster", "t",
	},
	"advertise-client-urls": {
		"--advertise-client-urls=http://h:1,http://h:2",
		func(s *node.Config) any { return s.Server.AdvertiseClientURLs }, "[http://localhost:2379]",
		"[http://h:1 http://h:2]",
	},
	"auto-compaction-retention": {
		"--auto-compaction-retention=90m",
		func(s *node.Config) any { return s.Server.Tuning.CompactionPeriod }, "0s", "1h30m0s",
	},
	"auto-compaction-mode": {
		"--auto-compaction-mode=revision --auto-compaction-retention=7",
		func(s *node.Config) any { return s.Server.Tuning.CompactionRevisions }, "0", "7",
	},
	"cert-file": {
		clientTLS,
		func(s *node.Config) any { return s.ClientTLS.Options.CertFile }, "", "c",
	},
	"key-file": {
		clientTLS,
		func(s *node.Config) any { return s.ClientTLS.Options.KeyFile }, "", "k",
	},
	"client-cert-auth": {
		clientMTLS + "--client-cert-auth", func(
			s *node.Config) any {
			return s.ClientTLS.Options.ClientCertAuth
		},
		"false", "true",
	},
	"trusted-ca-file": {
		clientMTLS + "--trusted-ca-file=c", func(
			s *node.Config) any {
			return s.ClientTLS.Options.TrustedCAFile
		},
		"", "c",
	},
	"client-crl-file": {
		clientMTLS + "--client-crl-file=c",
		func(s *node.Config) any { return s.ClientTLS.Options.CRLFile }, "",
		"c",
	},
	"client-cert-allowed-hostname": {
		clientMTLS + "--client-cert-allowed-hostname=a,b",
		func(s *node.Config) any { return s.ClientTLS.Options.AllowedHostnames }, "[]", "[a b]",
	},
	"auto-tls": {
		"--auto-tls --listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://h:1",
		func(s *node.Config) any { return s.ClientTLS.Auto }, "false", "true",
	},
	"peer-cert-file": {
		peerTLS,
		func(s *node.Config) any { return s.PeerTLS.Options.CertFile }, "", "c",
	},
	"peer-key-file": {
		peerTLS,
		func(s *node.Config) any { return s.PeerTLS.Options.KeyFile }, "", "k",
	},
	"peer-client-cert-auth": {
		peerMTLS + "--peer-client-cert-auth",
		func(s *node.Config) any { return s.PeerTLS.Options.ClientCertAuth }, "false", "true",
	},
	"peer-trusted-ca-file": {
		peerMTLS + "--peer-trusted-ca-file=c",
		func(s *node.Config) any { return s.PeerTLS.Options.TrustedCAFile }, "", "c",
	},
	"peer-client-cert-file": {
		"--peer-client-cert-file=c --peer-client-key-file=k",
		func(s *node.Config) any { return s.PeerTLS.Options.ClientCertFile }, "", "c",
	},
	"peer-client-key-file": {
		"--peer-client-cert-file=c --peer-client-key-file=k",
		func(s *node.Config) any { return s.PeerTLS.Options.ClientKeyFile }, "", "k",
	},
	"shared-crl-file": {
		clientMTLS + "--shared-crl-file=c",
		func(s *node.Config) any { return s.SharedCRLFile }, "", "c",
	},
	"peer-crl-file": {
		peerMTLS + "--peer-crl-file=c",
		func(s *node.Config) any { return s.PeerTLS.Options.CRLFile }, "", "c",
	},
	"peer-cert-allowed-cn": {
		peerMTLS + "--peer-cert-allowed-cn=a,b", func(
			s *node.Config) any {
			return s.PeerTLS.Options.AllowedCNs
		},
		"[]", "[a b]",
	},
	"peer-cert-allowed-hostname": {
		peerMTLS + "--peer-cert-allowed-hostname=a,b",
		func(s *node.Config) any { return s.PeerTLS.Options.AllowedHostnames }, "[]", "[a b]",
	},
	"peer-auto-tls": {
		"--peer-auto-tls --listen-peer-urls=https://127.0.0.1:2",
		func(s *node.Config) any { return s.PeerTLS.Auto }, "false", "true",
	},
	"cipher-suites": {
		"--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
		func(s *node.Config) any { return s.ClientTLS.Options.CipherSuites }, "[]",
		"[TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]",
	},
	"tls-min-version": {
		"--tls-min-version=TLS1.3", func(
			s *node.Config) any {
			return s.PeerTLS.Options.MinVersion
		},
		"TLS1.2", "TLS1.3",
	},
	"tls-max-version": {
		"--tls-max-version=TLS1.2", func(
			s *node.Config) any {
			return s.ClientTLS.Options.MaxVersion
		},
		"", "TLS1.2",
	},
	"cors": {
		"--cors=http://a:1", func(s *node.Config) any { return s.HTTP.CORS }, "[]", "[http://a:1]",
	},
	"host-whitelist": {
		"--host-whitelist=a,b", func(s *node.Config) any { return s.HTTP.Hosts }, "[]", "[a b]",
	},
	"auth-token": {
		"--auth-token=jwt,sign-method=RS256",
		func(s *node.Config) any { return s.Server.Tuning.AuthToken }, "simple",
		"jwt,sign-method=RS256",
	},
	"bcrypt-cost": {
		"--bcrypt-cost=4", func(s *node.Config) any { return s.Server.Tuning.BcryptCost }, "10",
		"4",
	},
	"auth-token-ttl": {
		"--auth-token-ttl=7", func(s *node.Config) any { return s.Server.Tuning.AuthTokenTTL },
		"5m0s",
		"7s",
	},
	"enable-pprof": {
		"--enable-pprof", func(s *node.Config) any { return s.HTTP.Pprof }, "false", "true",
	},
	"metrics": {
		"--metrics=extensive", func(s *node.Config) any { return s.Program.Extensive }, "false",
		"true",
	},
	"warning-unary-request-duration": {
		"--warning-unary-request-duration=1s",
		func(s *node.Config) any { return s.Server.Tuning.WarnRequest }, "300ms", "1s",
	},
	"enable-distributed-tracing": {
		"--enable-distributed-tracing", func(s *node.Config) any { return s.Tracing != nil },
		"false", "true",
	},
	"distributed-tracing-address": {
		"--enable-distributed-tracing --distributed-tracing-address=h:1",
		func(s *node.Config) any { return tracingOf(s).Address },
		"", "h:1",
	},
	"distributed-tracing-service-name": {
		"--enable-distributed-tracing --distributed-tracing-service-name=x",
		func(s *node.Config) any { return tracingOf(s).Service }, "", "x",
	},
	"distributed-tracing-instance-id": {
		"--enable-distributed-tracing --distributed-tracing-instance-id=x",
		func(s *node.Config) any { return tracingOf(s).Instance }, "", "x",
	},
	"distributed-tracing-sampling-rate": {
		"--enable-distributed-tracing --distributed-tracing-sampling-rate=7",
		func(s *node.Config) any { return tracingOf(s).PerMillion }, "0", "7",
	},
	"warning-apply-duration": {
		"--warning-apply-duration=1s", func(
			s *node.Config) any {
			return s.Server.Tuning.WarnApply
		},
		"100ms", "1s",
	},
	"corrupt-check-time": {
		"--corrupt-check-time=1s",
		func(s *node.Config) any { return s.Server.Tuning.CorruptCheckTime }, "0s", "1s",
	},
	"compact-hash-check-time": {
		"--compact-hash-check-time=1s",
		func(s *node.Config) any { return s.Server.Tuning.CompactHashCheckTime }, "1m0s", "1s",
	},
	"feature-gates": {
		"--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
		func(s *node.Config) any {
			return []bool{s.Server.InitialCorruptCheck, s.Server.CompactHashCheck}
		},
		"[false false]", "[true true]",
	},
	"force-new-cluster": {
		"--force-new-cluster", func(s *node.Config) any { return s.Server.ForceNewCluster },
		"false",
		"true",
	},
	"peer-skip-client-san-verification": {
		"--peer-skip-client-san-verification",
		func(s *node.Config) any { return s.PeerTLS.Options.CheckAddress }, "true", "false",
	},
	"watch-early-progress": {
		"--watch-early-progress=false",
		func(s *node.Config) any { return s.Server.Tuning.NoEarlyProgress }, "false", "true",
	},
	"watch-progress-notify-interval": {
		"--watch-progress-notify-interval=5s",
		func(s *node.Config) any { return s.Server.WatchProgressInterval }, "0s", "5s",
	},
}

// discoveryOf returns the discovery configuration, or the zero value.
func discoveryOf(s *node.Config) node.Discovery {
	if s.Entry.Discovery == nil {
		return node.Discovery{}
	}
	return *s.Entry.Discovery
}

// retentionOf returns the archive's retention, or the zero value.
func retentionOf(s *node.Config) archive.Retention {
	if s.Server.Archive == nil {
		return archive.Retention{}
	}
	return *s.Server.Archive.Retention
}

// tracingOf returns the tracing configuration, or the zero value.
func tracingOf(s *node.Config) tracing.Config {
	if s.Tracing == nil {
		return tracing.Config{}
	}
	return *s.Tracing
}

// domainOf returns the domain and service name for SRV discovery.
func domainOf(c *bootstrap.SRVCluster) string {
	switch {
	case c == nil:
		return ""
	case c.ServiceName == "":
		return c.Domain
	}
	return c.Domain + "/" + c.ServiceName
}

// effectsElsewhere lists the flags that are covered by another test.
var effectsElsewhere = map[string]string{
	"initial-cluster-state": "TestExisting", "self-signed-cert-validity": "TestServeAutoTLS",
	"statefulset": "TestStatefulSetVoters", "statefulset-voters": "TestStatefulSetVoters",
	"kernel-tuning": "TestMemberWithoutKernelTuning", "stop-with-stdin": "TestServeStopsWithStdin",
	"archive-key": "TestCredentials",
	"logger":      "the table's choices", "log-outputs": "TestLogOutputs",
	"log-level": "TestLogOutputs", "log-format": "TestConsoleLog",
	"enable-log-rotation": "TestLogRotation", "log-rotation-config-json": "TestLogRotation",
	"client-cert-file": "TestJoinClientCertificate", "client-key-file": "TestJoinClientCertificate",
	"config-file": "internal/node/config", "version": "TestEtcdVersion",
	"help": "TestEveryCommandHasHelp",
}

// TestEveryFlagHasATestedEffect checks every flag that is not marked as ignored or unsupported. One
// that has a Flag.field needs no row in effects, because TestFieldsTakeTheirFlags covers it.
func TestEveryFlagHasATestedEffect(t *testing.T) {
	plain, err := parseAs(Etcd)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range Flags() {
		e, here := effects[f.Name]
		if f.NoEffect != "" {
			if here {
				t.Errorf("--%s is listed in effects, but is ignored or unsupported", f.Name)
			}
			continue
		}
		if !here {
			if f.field == nil && effectsElsewhere[f.Name] == "" {
				t.Errorf("no test covers the effect of --%s", f.Name)
			}
			continue
		}
		if got := fmt.Sprint(e.got(plain)); got != e.before {
			t.Errorf("without --%s: %q, want %q", f.Name, got, e.before)
		}
		s, err := parseAs(Etcd, strings.Fields(e.args)...)
		if err != nil {
			t.Errorf("%s: %v", e.args, err)
			continue
		}
		if got := fmt.Sprint(e.got(s)); got != e.after {
			t.Errorf("%s: %q, want %q", e.args, got, e.after)
		}
	}
}

func TestAutoCompaction(t *testing.T) {
	for _, c := range []struct{ mode, retention, want string }{
		{"periodic", "0", "0s 0"}, {"periodic", "2", "2h0m0s 0"}, {"periodic", "30s", "30s 0"},
		{"periodic", "0h", "0s 0"},
		{"revision", "0", "0s 0"}, {"revision", "1000", "0s 1000"},
		{"periodic", "x", "error"}, {"periodic", "-1", "error"},
		{"revision", "-1", "error"},
	} {
		got := "error"
		if s, err := parseAs(Etcd, "--auto-compaction-mode="+c.mode,
			"--auto-compaction-retention="+c.retention); err == nil {
			got = fmt.Sprint(s.Server.Tuning.CompactionPeriod, s.Server.Tuning.CompactionRevisions)
		}
		if got != c.want {
			t.Errorf("%s %s: %s, want %s", c.mode, c.retention, got, c.want)
		}
	}
}

// TestEtcdAdvertises checks etcd's defaults for advertised URLs, which kvorum serve derives from
// the listen URLs instead.
func TestEtcdAdvertises(t *testing.T) {
	for _, c := range []struct{ args, clients, peers string }{
		{"", "[http://localhost:2379]", "map[default:[http://localhost:2380]]"},
		{"--name=a", "[http://localhost:2379]", "map[a:[http://localhost:2380]]"},
		{
			"--listen-peer-urls=http://127.0.0.1:7", "[http://localhost:2379]",
			"map[default:[http://localhost:2380]]",
		},
		{
			"--listen-client-urls=http://127.0.0.1:7",
			"error: --advertise-client-urls is required when --listen-client-urls is set " +
				"explicitly", "",
		},
		{
			"--listen-client-urls=unix:///a/b --advertise-client-urls=unix:///a/b", "[unix:///a/b]",
			"map[default:[http://localhost:2380]]",
		},
		{
			"--advertise-client-urls=http://:7",
			`error: --advertise-client-urls: invalid URL "http://:7": the host is missing`, "",
		},
	} {
		s, err := parseAs(Etcd, strings.Fields(c.args)...)
		got := fmt.Sprintf("error: %v", err)
		if err == nil {
			got = fmt.Sprint(s.Server.AdvertiseClientURLs)
			if peers := fmt.Sprint(s.Server.InitialCluster); peers != c.peers {
				t.Errorf("%s: peers %s, want %s", c.args, peers, c.peers)
			}
		}
		if got != c.clients {
			t.Errorf("%s: %s, want %s", c.args, got, c.clients)
		}
	}
}
