package config

import (
	"sync"

	"github.com/kvorum/kvorum/internal/node"
)

// Reasons why flags have no effect, each shared by several flags.
const (
	noBolt           = "Kvorum stores data in Pebble, not bbolt"
	noDiscoveryPings = "--discovery-request-timeout detects an unresponsive discovery service"
	noDiscoveryProxy = "neither etcd nor Kvorum has a proxy mode to fall back to"
)

// DefaultSnapshotCount and DefaultCatchUpEntries are etcd's defaults. Kvorum limits its Raft log by
// bytes, and treats these values as a request for its own defaults.
const (
	DefaultSnapshotCount  = 10000
	DefaultCatchUpEntries = 5000
)

// table lists every flag of etcd 3.7 and of kvorum serve, in the order of the help text.
var table = []Flag{
	{
		Name: "name", Group: Member, Default: "default", Common: true,
		Help:  "Name of this member in the cluster",
		field: func(c *node.Config) any { return &c.Server.Name },
	},
	{
		Name: "data-dir", Group: Member, Common: true, traits: isPath,
		Help: "Path to the data directory (default NAME.kvorum for kvorum serve, " +
			"NAME.etcd for etcd)",
		field: func(c *node.Config) any { return &c.Server.DataDir },
	},
	{Name: "wal-dir", Group: Member, traits: embeddable | isPath,
		Help: "Separate directory for the Raft log (WAL), such as " +
			"on a dedicated disk"},
	{Name: "snapshot-count", Kind: Uint, Group: Member, Default: "10000",
		traits: embeddable | uniform,
		Help: "Number of entries after which the database is flushed to disk and the Raft log " +
			"can be truncated. Converted to bytes at 256 per entry; the default and " +
			"higher values mean at least 256 MiB"},
	{
		Name: "heartbeat-interval", Kind: Uint, Group: Member, Default: "100", Common: true,
		traits: uniform,
		Help:   "Interval between leader heartbeats, in milliseconds",
	},
	{
		Name: "election-timeout", Kind: Uint, Group: Member, Default: "1000", Common: true,
		traits: uniform,
		Help:   "Time without a heartbeat after which an election starts, in milliseconds",
	},
	{
		Name: "initial-election-tick-advance", Kind: Bool, Group: Member, Default: "true",
		traits:   embeddable | uniform,
		Help:     "Shorten the first election timeout after startup",
		NoEffect: "a starting member always waits a full election timeout for a leader",
	},
	{
		Name: "listen-peer-urls", Kind: URLs, Group: Member, Default: "http://localhost:2380",
		Common: true, traits: isListener,
		Help: "URLs to listen on for peer traffic",
	},
	{
		Name: "listen-client-urls", Kind: URLs, Group: Member, Default: "http://localhost:2379",
		Common: true, traits: isListener,
		Help: "URLs to listen on for client traffic: gRPC, and also HTTP unless " +
			"--listen-client-http-urls is set",
	},
	{
		Name: "listen-client-http-urls", Kind: URLs, Group: Member, traits: isListener,
		Help: "URLs to listen on for HTTP client traffic only; --listen-client-urls then serves " +
			"only gRPC",
	},
	{
		Name: "max-snapshots", Kind: Uint, Group: Member, Default: "5",
		traits:   embeddable | uniform,
		Help:     "Maximum number of snapshot files to keep",
		NoEffect: "Kvorum keeps no snapshot files",
	},
	{
		Name: "max-wals", Kind: Uint, Group: Member, Default: "5", traits: embeddable | uniform,
		Help:     "Maximum number of WAL files to keep",
		NoEffect: "the Raft log is truncated by size",
	},
	{
		Name: "memory-mlock", Kind: Bool, Group: Member, Default: "false", traits: uniform,
		Help: "Lock the database in RAM", NoEffect: "the database is not memory-mapped",
	},
	{
		Name: "quota-backend-bytes", Kind: Int, Group: Member, Default: "0", Common: true,
		traits: embeddable | uniform,
		Help: "Storage quota in bytes for all retained revisions; writes are rejected when it is " +
			"exceeded (0: 2 GiB, or automatic with --autopilot)",
		field: func(c *node.Config) any { return &c.Server.QuotaBytes },
	},
	{
		Name: "backend-bbolt-freelist-type", Group: Member, traits: embeddable | uniform,
		Help: "Freelist type of the bbolt database", NoEffect: noBolt,
	},
	{
		Name: "backend-batch-interval", Kind: Duration, Group: Member, Default: "0s",
		traits: embeddable | uniform,
		Help:   "Maximum time between bbolt commits", NoEffect: noBolt,
	},
	{
		Name: "backend-batch-limit", Kind: Int, Group: Member, Default: "0",
		traits: embeddable | uniform,
		Help:   "Maximum number of operations per bbolt commit", NoEffect: noBolt,
	},
	{
		Name: "max-txn-ops", Kind: Uint, Group: Member, Default: "128", Common: true,
		traits: embeddable | uniform,
		Help:   "Maximum number of operations in a transaction",
	},
	{
		Name: "max-request-bytes", Kind: Uint, Group: Member, Default: "1572864", Common: true,
		traits: uniform,
		Help:   "Maximum size of a write request in bytes",
	},
	{
		Name: "max-concurrent-streams", Kind: Uint32, Group: Member, Default: "4294967295",
		traits: embeddable | uniform,
		Help: "Maximum number of concurrent streams per client connection " +
			"(Kvorum caps it at 65536)",
	},
	{
		Name: "grpc-keepalive-min-time", Kind: Duration, Group: Member, Default: "5s",
		traits: embeddable | uniform | anyDuration,
		Help: "Minimum interval between keep-alive pings from a client; a client that pings more " +
			"often is disconnected",
	},
	{
		Name: "grpc-keepalive-interval", Kind: Duration, Group: Member, Default: "2h0m0s",
		traits: embeddable | uniform,
		Help:   "Interval between keep-alive pings to an idle client (0: no pings)",
		field:  func(c *node.Config) any { return &c.GRPC.PingIdle },
	},
	{
		Name: "grpc-keepalive-timeout", Kind: Duration, Group: Member, Default: "20s",
		traits: embeddable | uniform,
		Help:   "Time to wait for a client's response to a keep-alive ping (0: no pings)",
		field:  func(c *node.Config) any { return &c.GRPC.PingTimeout },
	},
	{
		Name: "socket-reuse-port", Kind: Bool, Group: Member, Default: "false", traits: uniform,
		Help:  "Set SO_REUSEPORT on listeners, so that several processes can bind the same port",
		field: func(c *node.Config) any { return &c.ReusePort },
	},
	{
		Name: "socket-reuse-address", Kind: Bool, Group: Member, Default: "false", traits: uniform,
		Help:  "Set SO_REUSEADDR on listeners, so that they can bind an address in TIME_WAIT",
		field: func(c *node.Config) any { return &c.ReuseAddress },
	},
	{
		Name: "enable-grpc-gateway", Kind: Bool, Group: Member, Default: "true",
		traits: embeddable | uniform,
		Help:   "Serve the gRPC JSON gateway under /v3/",
		field:  func(c *node.Config) any { return &c.HTTP.Gateway },
	},
	{
		Name: "console-read-only", Kind: Bool, Group: Own, Default: "false",
		traits: embeddable | uniform | protects,
		Help:   "Make the web console at /console/ read-only",
		field:  func(c *node.Config) any { return &c.HTTP.ConsoleReadOnly },
	},
	{
		Name: "raft-read-timeout", Kind: Duration, Group: Member, Default: "5s",
		traits:   embeddable | uniform,
		Help:     "Read timeout for peer connections",
		NoEffect: "members detect dead connections with pings",
	},
	{
		Name: "raft-write-timeout", Kind: Duration, Group: Member, Default: "5s",
		traits:   embeddable | uniform,
		Help:     "Write timeout for peer connections",
		NoEffect: "members detect dead connections with pings",
	},
	{
		Name: "feature-gates", Kind: Gates, Group: Member, traits: embeddable | uniform,
		Help: "Feature gates to enable or disable, as Name=true,Other=false",
	},

	{
		Name: "initial-advertise-peer-urls", Kind: URLs, Group: Clustering,
		Default: "http://localhost:2380", Common: true,
		Help: "Peer URLs of this member to advertise to the other members",
	},
	{
		Name: "initial-cluster", Group: Clustering, Default: "default=http://localhost:2380",
		Common: true,
		Help:   "Members of a new cluster, as name=peer-url,name=peer-url",
	},
	{
		Name: "initial-cluster-state", Group: Clustering, Default: "new",
		Choices: []string{"new", "existing"}, Common: true,
		Help: "Initial cluster state: " +
			"new, or existing for a member that was added to a running cluster",
	},
	{
		Name: "initial-cluster-token", Group: Clustering, Default: "etcd-cluster", Common: true,
		traits: hidden,
		Help:   "Token that distinguishes clusters that are bootstrapped with the same addresses",
		field:  func(c *node.Config) any { return &c.Server.InitialClusterToken },
	},
	{
		Name: "advertise-client-urls", Kind: URLs, Group: Clustering,
		Default: "http://localhost:2379", Common: true,
		Help: "Client URLs of this member to advertise to clients",
	},
	{Name: "discovery-token", Group: Clustering, traits: hidden,
		Help: "Token of the new cluster in the discovery service; " +
			"replaces --initial-cluster-token"},
	{Name: "discovery-endpoints", Kind: List, Group: Clustering,
		Help: "Client addresses of the discovery service, a cluster in which the members of a " +
			"new cluster register"},
	{Name: "discovery-dial-timeout", Kind: Duration, Group: Clustering, Default: "2s",
		Help: "Timeout for connecting to the discovery service"},
	{Name: "discovery-request-timeout", Kind: Duration, Group: Clustering, Default: "5s",
		Help: "Timeout for each request to the discovery service"},
	{
		Name: "discovery-keepalive-time", Kind: Duration, Group: Clustering, Default: "2s",
		Help:     "Interval between keep-alive pings to the discovery service",
		NoEffect: noDiscoveryPings,
	},
	{
		Name: "discovery-keepalive-timeout", Kind: Duration, Group: Clustering, Default: "6s",
		Help: "Timeout for keep-alive pings to the discovery service", NoEffect: noDiscoveryPings,
	},
	{Name: "discovery-insecure-transport", Kind: Bool, Group: Clustering, Default: "true",
		Help: "Connect to the discovery service without TLS, unless a certificate, a CA or an " +
			"https endpoint is set"},
	{Name: "discovery-insecure-skip-tls-verify", Kind: Bool, Group: Clustering, Default: "false",
		Help: "Do not verify the TLS certificate of the discovery service"},
	{
		Name: "discovery-cert", Group: Clustering, traits: isPath,
		Help: "TLS client certificate file for the discovery service",
	},
	{Name: "discovery-key", Group: Clustering, traits: isPath,
		Help: "Private key file for --discovery-cert"},
	{Name: "discovery-cacert", Group: Clustering, traits: isPath,
		Help: "CA certificate file for verifying the discovery service"},
	{Name: "discovery-user", Kind: Secret, Group: Clustering,
		Help: "User for the discovery service, as NAME or NAME:PASSWORD"},
	{Name: "discovery-password", Kind: Secret, Group: Clustering,
		Help: "Password for --discovery-user"},
	{
		Name: "discovery-fallback", Group: Clustering, Default: "exit",
		Choices: []string{"exit", "proxy"}, Help: "Action to take when discovery fails",
		NoEffect: noDiscoveryProxy,
	},
	{
		Name: "discovery-srv", Group: Clustering,
		Help: "DNS domain whose SRV records list the members of a new cluster",
	},
	{Name: "discovery-srv-name", Group: Clustering,
		Help: "Suffix of the SRV service name that --discovery-srv looks up"},
	{
		Name: "strict-reconfig-check", Kind: Bool, Group: Clustering, Default: "true",
		traits: embeddable | uniform,
		Help:   "Reject membership changes that would cause a loss of quorum",
		field:  func(c *node.Config) any { return &c.Server.StrictReconfig },
	},
	{
		Name: "pre-vote", Kind: Bool, Group: Clustering, Default: "true",
		Help:     "Run a Raft pre-vote before starting an election",
		NoEffect: "pre-vote is always enabled",
	},
	{Name: "auto-compaction-retention", Group: Clustering, Default: "0", Common: true,
		traits: embeddable | uniform,
		Help: "History that automatic compaction keeps: " +
			"a duration (a bare number means hours) or a number of revisions, " +
			"depending on --auto-compaction-mode (0: no automatic compaction)"},
	{
		Name: "auto-compaction-mode", Group: Clustering, Default: "periodic",
		Choices: []string{"periodic", "revision"}, CheckedLate: true, Common: true,
		traits: embeddable | uniform,
		Help: "Interpretation of --auto-compaction-retention: periodic for a duration, revision " +
			"for a number of revisions",
	},
	{Name: "v2-deprecation", Group: Clustering, Default: "write-only-drop-data",
		Choices: []string{
			"not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone",
		},
		Help: "Deprecation stage of the v2 store", NoEffect: "Kvorum has no v2 store"},

	{
		Name: "cert-file", Group: Security, Common: true, traits: isPath | protects | needsTLS,
		Help:  "TLS server certificate file (PEM) for the client URLs",
		field: func(c *node.Config) any { return &c.ClientTLS.Options.CertFile },
	},
	{
		Name: "key-file", Group: Security, Common: true, traits: isPath | protects | needsTLS,
		Help:  "Private key file for --cert-file",
		field: func(c *node.Config) any { return &c.ClientTLS.Options.KeyFile },
	},
	{
		Name: "client-cert-auth", Kind: Bool, Group: Security, Default: "false", Common: true,
		traits: protects,
		Help: "Require client certificates signed by --trusted-ca-file (mTLS), and use their " +
			"common name as the user name",
		field: func(c *node.Config) any { return &c.ClientTLS.Options.ClientCertAuth },
	},
	{
		Name: "trusted-ca-file", Group: Security, Common: true,
		traits: isPath | protects | needsTLS | restricts,
		Help: "CA certificate file for verifying clients; " +
			"setting it makes client certificates mandatory",
		field: func(c *node.Config) any { return &c.ClientTLS.Options.TrustedCAFile },
	},
	{
		Name: "client-cert-file", Group: Security, traits: isPath,
		Help: "TLS client certificate that --join presents to client URLs (default --cert-file)",
	},
	{
		Name: "client-key-file", Group: Security, traits: isPath,
		Help: "Private key file for --client-cert-file",
	},
	{
		Name: "client-crl-file", Group: Security, traits: isPath | protects | cumulative,
		Help:  "Certificate revocation list (CRL) for client certificates, in PEM or DER",
		field: func(c *node.Config) any { return &c.ClientTLS.Options.CRLFile },
	},
	{
		Name: "client-cert-allowed-hostname", Kind: List, Group: Security,
		traits: protects | restricts,
		Help:   "Allowed hostnames in client certificates",
		field:  func(c *node.Config) any { return &c.ClientTLS.Options.AllowedHostnames },
	},
	{
		Name: "client-cert-allowed-cn", Kind: List, Group: Own, traits: protects | restricts,
		Help:  "Allowed common names (CN) in client certificates",
		field: func(c *node.Config) any { return &c.ClientTLS.Options.AllowedCNs },
	},
	{
		Name: "shared-crl-file", Group: Own, traits: isPath | protects | cumulative,
		Help: "Signed certificate revocation lists (CRLs) of the client and peer CAs. Members " +
			"exchange their lists, so that one installation revokes a certificate on all",
		field: func(c *node.Config) any { return &c.SharedCRLFile },
	},
	{
		Name: "auto-tls", Kind: Bool, Group: Security, Default: "false", Common: true,
		traits: protects | needsTLS,
		Help:   "Generate a self-signed certificate for the client URLs",
		field:  func(c *node.Config) any { return &c.ClientTLS.Auto },
	},
	{
		Name: "peer-cert-file", Group: Security, Common: true,
		traits: isPath | forPeers | protects | needsTLS,
		Help:   "TLS certificate file (PEM) for the peer URLs and for connections to other members",
		field:  func(c *node.Config) any { return &c.PeerTLS.Options.CertFile },
	},
	{
		Name: "peer-key-file", Group: Security, Common: true,
		traits: isPath | forPeers | protects | needsTLS,
		Help:   "Private key file for --peer-cert-file",
		field:  func(c *node.Config) any { return &c.PeerTLS.Options.KeyFile },
	},
	{
		Name: "peer-client-cert-auth", Kind: Bool, Group: Security, Default: "false", Common: true,
		traits: forPeers | protects,
		Help:   "Require peer certificates signed by --peer-trusted-ca-file (mTLS)",
		field:  func(c *node.Config) any { return &c.PeerTLS.Options.ClientCertAuth },
	},
	{
		Name: "peer-trusted-ca-file", Group: Security, Common: true,
		traits: isPath | forPeers | protects | needsTLS | restricts,
		Help:   "CA certificate file for verifying peers; implies --peer-client-cert-auth",
		field:  func(c *node.Config) any { return &c.PeerTLS.Options.TrustedCAFile },
	},
	{
		Name: "peer-client-cert-file", Group: Security, traits: isPath | forPeers,
		Help: "TLS client certificate file for connections " +
			"to other members (default --peer-cert-file)",
		field: func(c *node.Config) any { return &c.PeerTLS.Options.ClientCertFile },
	},
	{
		Name: "peer-client-key-file", Group: Security, traits: isPath | forPeers,
		Help:  "Private key file for --peer-client-cert-file",
		field: func(c *node.Config) any { return &c.PeerTLS.Options.ClientKeyFile },
	},
	{
		Name: "peer-crl-file", Group: Security, traits: isPath | forPeers | protects | cumulative,
		Help:  "Certificate revocation list (CRL) for peer certificates, in PEM or DER",
		field: func(c *node.Config) any { return &c.PeerTLS.Options.CRLFile },
	},
	{
		Name: "peer-cert-allowed-cn", Kind: List, Group: Security,
		traits: forPeers | protects | restricts,
		Help:   "Allowed common names (CN) in peer certificates",
		field:  func(c *node.Config) any { return &c.PeerTLS.Options.AllowedCNs },
	},
	{
		Name: "peer-cert-allowed-hostname", Kind: List, Group: Security,
		traits: forPeers | protects | restricts,
		Help:   "Allowed hostnames in peer certificates",
		field:  func(c *node.Config) any { return &c.PeerTLS.Options.AllowedHostnames },
	},
	{
		Name: "peer-auto-tls", Kind: Bool, Group: Security, Default: "false", Common: true,
		traits: forPeers | protects | needsTLS,
		Help:   "Generate a self-signed certificate for the peer URLs",
		field:  func(c *node.Config) any { return &c.PeerTLS.Auto },
	},
	{
		Name: "self-signed-cert-validity", Kind: Uint, Group: Security, Default: "1",
		Help: "Validity in years of the certificates that --auto-tls and --peer-auto-tls generate",
	},
	{
		Name: "cipher-suites", Kind: List, Group: Security, traits: protects | needsTLS | restricts,
		Help: "Allowed TLS 1.2 cipher suites, by IANA name (empty: Go's defaults)",
	},
	{
		Name: "tls-min-version", Group: Security, Default: "TLS1.2",
		Choices: []string{"", "TLS1.2", "TLS1.3"}, CheckedLate: true, traits: protects | needsTLS,
		Help: "Minimum TLS version",
	},
	{
		Name: "tls-max-version", Group: Security, Choices: []string{"", "TLS1.2", "TLS1.3"},
		CheckedLate: true, Help: "Maximum TLS version (empty: the latest supported version)",
	},
	{
		Name: "cors", Kind: URLs, Group: Security, Default: "*",
		traits: embeddable | protects | restricts,
		Help: "Origins allowed to make cross-origin (CORS) requests; only an explicit * allows " +
			"all. If not set: the console, pages on loopback, and requests with a token",
	},
	{
		Name: "host-whitelist", Kind: List, Group: Security, Default: "*",
		traits: embeddable | protects | restricts,
		Help: "Host names accepted over HTTP without TLS; only an explicit * allows all. If not " +
			"set, browsers cannot reach a loopback address under an unknown name",
	},

	{
		Name: "auth-token", Group: Auth, Default: "simple",
		traits: embeddable | uniform | hidden | protects,
		Help: "Authentication token type: simple, or jwt with options " +
			"(jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m)",
		field: func(c *node.Config) any { return &c.Server.AuthToken },
	},
	{
		Name: "bcrypt-cost", Kind: Uint, Group: Auth, Default: "10",
		traits: embeddable | uniform | protects,
		Help:   "bcrypt cost for hashing passwords, from 4 to 31",
	},
	{
		Name: "auth-token-ttl", Kind: Uint, Group: Auth, Default: "300",
		traits: embeddable | uniform | protects,
		Help:   "Lifetime of a simple token after its last use, in seconds",
	},

	{
		Name: "enable-pprof", Kind: Bool, Group: Monitoring, Default: "false", traits: uniform,
		Help: "Serve runtime profiles under /debug/pprof/",
	},
	{
		Name: "metrics", Group: Monitoring, Default: "basic",
		Choices: []string{"basic", "extensive"}, Lenient: true, traits: embeddable | uniform,
		Help: "Level of detail of the metrics: " +
			"basic, or extensive to add a histogram for every RPC",
	},
	{
		Name: "listen-metrics-urls", Kind: URLs, Group: Monitoring, Common: true,
		traits: isListener,
		Help:   "Additional URLs on which to serve /metrics and the health endpoints",
	},

	{
		Name: "logger", Group: Logging, Default: "zap", Choices: []string{"zap"}, CheckedLate: true,
		traits: uniform,
		Help:   "Logger type; only zap's JSON line format is supported",
	},
	{
		Name: "log-outputs", Kind: List, Group: Logging, Default: "default", traits: uniform,
		Help: "Log destinations: stderr (the default), stdout or file paths",
	},
	{
		Name: "log-level", Group: Logging, Default: "info",
		Choices:     []string{"debug", "info", "warn", "error", "dpanic", "panic", "fatal"},
		CheckedLate: true,
		Common:      true, traits: uniform,
		Help: "Minimum log level: debug, info, warn or error",
	},
	{
		Name: "log-format", Group: Logging, Default: "json", Choices: []string{"json", "console"},
		CheckedLate: true, Common: true, traits: uniform,
		Help: "Log format: json or console",
	},
	{
		Name: "enable-log-rotation", Kind: Bool, Group: Logging, Default: "false", traits: uniform,
		Help: "Rotate the log file in --log-outputs when it reaches its maximum size",
	},
	{Name: "log-rotation-config-json", Kind: JSON, Group: Logging,
		UsedWith: "enable-log-rotation",
		Default:  `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`,
		traits:   uniform,
		Help: "Log rotation settings: maximum file size (maxsize, MB), and maximum age " +
			"(maxage, days) and number (maxbackups) of old files (0: no limit)"},
	{
		Name: "warning-unary-request-duration", Kind: Duration, Group: Logging, Default: "300ms",
		traits: embeddable | uniform | anyDuration | oftenShort,
		Help:   "Log a warning for unary requests that take longer than this",
		field:  func(c *node.Config) any { return &c.Server.WarnRequest },
	},

	{
		Name: "enable-distributed-tracing", Kind: Bool, Group: Tracing, Default: "false",
		traits: uniform,
		Help:   "Export request traces to an OpenTelemetry collector",
	},
	{
		Name: "distributed-tracing-address", Group: Tracing, Default: "localhost:4317",
		traits: uniform,
		Help:   "Address of the OpenTelemetry collector",
	},
	{
		Name: "distributed-tracing-service-name", Group: Tracing, Default: "etcd", traits: uniform,
		Help: "Service name in traces",
	},
	{
		Name: "distributed-tracing-instance-id", Group: Tracing, traits: uniform,
		Help: "Instance ID of this member in traces",
	},
	{
		Name: "distributed-tracing-sampling-rate", Kind: Int, Group: Tracing, Default: "0",
		traits: uniform,
		Help:   "Number of requests to trace per million",
	},

	{
		Name: "corrupt-check-time", Kind: Duration, Group: Features, Default: "0s",
		traits: embeddable | uniform,
		Help: "Interval between corruption checks " +
			"that compare the members' entire databases (0: disabled)",
		field: func(c *node.Config) any { return &c.Server.CorruptCheckTime },
	},
	{
		Name: "compact-hash-check-time", Kind: Duration, Group: Features, Default: "1m0s",
		traits: embeddable | uniform,
		Help:   "Interval between the hash comparisons of the CompactHashCheck feature gate",
		field:  func(c *node.Config) any { return &c.Server.CompactHashCheckTime },
	},
	{
		Name: "compaction-batch-limit", Kind: Int, Group: Features, Default: "0",
		traits:   embeddable | uniform,
		Help:     "Maximum number of revisions to delete per compaction batch",
		NoEffect: "compaction uses range deletions and does not block requests",
	},
	{
		Name: "compaction-sleep-interval", Kind: Duration, Group: Features, Default: "0s",
		traits:   embeddable | uniform,
		Help:     "Pause between compaction batches",
		NoEffect: "compaction uses range deletions and does not block requests",
	},
	{Name: "peer-skip-client-san-verification", Kind: Bool, Group: Features, Default: "false",
		traits: uniform,
		Help:   "Accept peers whose certificate does not list their source address as a SAN"},
	{
		Name: "watch-progress-notify-interval", Kind: Duration, Group: Features, Default: "0s",
		traits: embeddable | uniform | anyDuration,
		Help: "Interval between progress notifications for watches that request them " +
			"(0s: 10 minutes)",
		field: func(c *node.Config) any { return &c.Server.WatchProgressInterval },
	},
	{
		Name: "warning-apply-duration", Kind: Duration, Group: Features, Default: "100ms",
		traits: embeddable | uniform | anyDuration | oftenShort,
		Help:   "Log a warning for requests that take longer than this to apply",
		field:  func(c *node.Config) any { return &c.Server.WarnApply },
	},
	{
		Name: "bootstrap-defrag-threshold-megabytes", Kind: Uint, Group: Features, Default: "0",
		traits:   embeddable | uniform,
		Help:     "Defragment at startup if that frees at least this many megabytes",
		NoEffect: "Kvorum needs no defragmentation",
	},
	{
		Name: "max-learners", Kind: Int, Group: Features, Default: "1",
		traits: embeddable | uniform,
		Help: "Maximum number of learners, not counting those that are promoted automatically " +
			"(0: no limit)",
		field: func(c *node.Config) any { return &c.Server.MaxLearners },
	},
	{
		Name: "downgrade-check-time", Kind: Duration, Group: Features, Default: "5s",
		traits:   embeddable | uniform,
		Help:     "Interval between checks for the completion of a downgrade",
		NoEffect: "a downgrade changes no data in Kvorum",
	},
	{Name: "snapshot-catchup-entries", Kind: Uint, Group: Features, Default: "5000",
		traits: embeddable | uniform,
		Help: "Number of Raft log entries to keep for lagging members. Converted to bytes at 256 " +
			"per entry; the default and higher values mean at least 64 MiB"},

	{
		Name: "force-new-cluster", Kind: Bool, Group: Unsafe, Default: "false", traits: embeddable,
		Help: "Restart this member on its existing data as a single-member cluster, after a " +
			"permanent loss of quorum. Writes that only the other members had are lost. Takes " +
			"effect only once; see docs/operations/disaster-recovery.md",
		field: func(c *node.Config) any { return &c.Server.ForceNewCluster },
	},
	{
		Name: "unsafe-no-fsync", Kind: Bool, Group: Unsafe, Default: "false",
		Help: "For tests: do not sync writes to disk while this is the only member. A crash of " +
			"the machine can then lose the latest writes, but a killed process loses nothing. " +
			"Clusters of several members and logical clusters always sync",
		field: func(c *node.Config) any { return &c.Server.UnsafeNoSync },
	},

	{
		Name: "config-file", Group: Program, Common: true, traits: isPath | protects,
		Help: "YAML configuration file; etcd's flags and variables are then ignored, and " +
			"Kvorum's own options apply unless the file sets them",
	},
	{
		Name: "version", Kind: Bool, Group: Program, Default: "false",
		Help: "Print the version and exit",
	},
	{Name: "help", Kind: Bool, Group: Program, Default: "false", Help: "Print this help and exit"},

	{Name: "listen-rest-urls", Kind: URLs, Group: Own, Common: true, traits: isListener,
		Help: "URLs on which to serve raftexample's HTTP API (PUT /key, GET /key; default none)"},
	{Name: "bootstrap-expect", Kind: Uint, Group: Own, Default: "0", Common: true,
		Help: "Bootstrap a cluster once this many members have found each other through " +
			"--discover; if they find a running cluster, join it instead"},
	{Name: "join", Group: Own, Common: true,
		Help: "Comma-separated client or peer URLs of members of a running cluster. This member " +
			"is added as a learner and promoted once it has caught up. Overrides " +
			"--initial-cluster and discovery"},
	{
		Name: "join-user", Kind: Secret, Group: Own,
		Help: "NAME:PASSWORD of the root user, " +
			"for --join and --discover if authentication is enabled",
	},
	{
		Name: "learner", Kind: Bool, Group: Own, Default: "false", NoEtcdVariable: true,
		Help: "With --join, remain a learner: serve clients and host logical clusters without " +
			"enlarging the quorum",
		field: func(c *node.Config) any { return &c.Entry.Join.Learner },
	},
	{
		Name: "zone", Group: Own, NoEtcdVariable: true,
		Help: "Failure domain of this machine, such as a rack or an availability zone. The " +
			"members of a logical cluster are spread over zones",
		field: func(c *node.Config) any { return &c.Zone },
	},
	{
		Name: "forbid-open-clusters", Kind: Bool, Group: Own, Default: "true", NoEtcdVariable: true,
		traits: embeddable | protects,
		Help: "If the root has authentication, reject any request that would leave a logical " +
			"cluster with neither authentication nor a client name, and require the root role " +
			"for /metrics and /debug/ on the root's client and peer URLs once logical clusters " +
			"exist. Set explicitly, it applies without those conditions",
	},
	{
		Name: "share-process-metrics", Kind: Bool, Group: Own, Default: "false", NoEtcdVariable: true,
		Help: "Include the process's memory, CPU and file metrics in those of each logical " +
			"cluster. Tenants can then observe each other's load",
		field: func(c *node.Config) any { return &c.ShareProcessMetrics },
	},
	{
		Name: "reserve-quotas", Kind: Bool, Group: Own, Default: "false", NoEtcdVariable: true,
		Help: "Host a logical cluster only if the disk has room for twice its quota, in addition " +
			"to that of the others",
		field: func(c *node.Config) any { return &c.ReserveQuotas },
	},
	{Name: "discover", Group: Own, Common: true,
		Help: "Source of peer addresses for discovery: dns:NAME for all addresses of a DNS name, " +
			"dns-srv:NAME for SRV records, or a list of peer addresses"},
	{Name: "witness", Group: Own, Common: true, traits: protects,
		Help: "Location of a witness that breaks ties between 2 or 4 members: a shared directory " +
			"or s3://BUCKET/PREFIX. It is added if the cluster has never had one; use " +
			"\"kvorum witness\" to replace or remove it"},
	{
		Name: "archive", Group: Own, Common: true, traits: embeddable | protects,
		Help: "Location of the continuous backup for point-in-time recovery: a directory or " +
			"s3://BUCKET/PREFIX. Use the same value on all members",
	},
	{
		Name: "archive-key", Kind: Secret, Group: Own,
		traits: embeddable | uniform | isPath | protects,
		Help: "Key file from age-keygen with which the archive is encrypted. Use the same key on " +
			"all members, and keep a copy elsewhere",
	},
	{
		Name: "archive-all-days", Kind: Uint, Group: Own, Default: "7",
		traits: embeddable | uniform | protects | restricts,
		Help: "Number of days for which the archive keeps every point in time; older data is " +
			"pruned after each base snapshot. The time between two base snapshots counts as at " +
			"most 36 hours, so a cluster with few writes keeps more",
	},
	{
		Name: "archive-daily-days", Kind: Uint, Group: Own, Default: "31",
		traits: embeddable | uniform | protects | restricts,
		Help:   "Number of days for which the archive keeps one snapshot per day",
	},
	{
		Name: "archive-weekly-days", Kind: Uint, Group: Own, Default: "366",
		traits: embeddable | uniform | protects | restricts,
		Help:   "Number of days for which the archive keeps one snapshot per week",
	},
	{
		Name: "archive-try-interval", Kind: Duration, Group: Own, Default: "24h0m0s",
		traits: embeddable | uniform,
		Help: "Interval between restore tests, which restore the archive to a temporary " +
			"directory and compare the result with the cluster's data (0s: disabled)",
	},
	{
		Name: "etcd-version", Group: Own,
		Help: "Release of etcd, such as 3.5.21, that a new cluster imitates, or that is being " +
			"replaced if no etcd member is running; selects the authentication rules, the JSON " +
			"errors and the rules for replaying etcd's log",
		field: func(c *node.Config) any { return &c.Server.EtcdVersion },
	},
	{
		Name: "strict-auth", Kind: Bool, Group: Own, Default: "false",
		NoEtcdVariable: true, traits: protects,
		Help: "Require credentials for all requests, even if the cluster imitates an " +
			"etcd before 3.5.28 or 3.6.9, which serves some without them",
		field: func(c *node.Config) any { return &c.Server.StrictAuth },
	},
	{
		Name: "raise-cluster-version", Kind: Bool, Group: Own, Default: "false",
		NoEtcdVariable: true,
		Help: "If the cluster imitates etcd 3.5 or 3.6, permanently raise its version to " +
			"3.7; implies --strict-auth, and the older etcd cannot restore later snapshots",
		field: func(c *node.Config) any { return &c.Server.RaiseClusterVersion },
	},
	{
		Name: "hold-upgrade", Kind: Bool, Group: Own, Default: "false", traits: protects,
		Help: "Keep a rollback possible: prevent the cutover from etcd, even while this member " +
			"is down, and keep the cluster's feature level from rising; features that need " +
			"either stay off",
		field: func(c *node.Config) any { return &c.Server.HoldUpgrade },
	},
	{
		Name: "leader-priority", Kind: Uint, Group: Own, Default: "0", Common: true,
		traits: embeddable,
		Help: "Preference for this member as the leader, from 0 to 1000; leadership moves to the " +
			"healthy, caught-up member with the highest priority",
	},
	{Name: "statefulset", Group: Own,
		Help: "Name of the Kubernetes StatefulSet whose pods are the members. On a scale-down, a " +
			"member leaves the cluster; if its pod returns, it rejoins as a new member on its " +
			"old volume"},
	{Name: "statefulset-voters", Kind: Uint, Group: Own, Default: "0", NoEtcdVariable: true,
		Help: "Pods of --statefulset with this ordinal or a higher one join as permanent " +
			"learners, which host logical clusters (0: all pods vote)"},
	{
		Name: "auto-join", Kind: Bool, Group: Own, Default: "false", NoEtcdVariable: true,
		Help: "If the other members of --initial-cluster are running without this member, add it " +
			"to their cluster at startup, even if it was removed before",
		field: func(c *node.Config) any { return &c.Entry.AutoJoin },
	},
	{
		Name: "initial-snapshot", Group: Own, NoEtcdVariable: true, traits: isPath,
		Help: "Snapshot file to restore if this member bootstraps a new cluster; use the same " +
			"file on all initial members, which wait for the one with the lowest peer URL. The " +
			"revision jumps to a value derived from the clock, and earlier revisions are " +
			"compacted. A member that has data or joins a cluster ignores the file; after " +
			"set-aside, it does not bootstrap a new cluster",
		field: func(c *node.Config) any { return &c.Entry.Snapshot },
	},
	{Name: "initial-root-password", Kind: Secret, Group: Own, NoEtcdVariable: true,
		traits: protects,
		Help: "If authentication is disabled at startup, give root this password and enable " +
			"authentication before serving clients. It does not apply to logical clusters"},
	{
		Name: "memory-budget", Group: Own, Default: "auto", Common: true, traits: uniform,
		Help: "Memory that the member may use, such as 512MiB or 2GiB, at least 64MiB; near the " +
			"limit it shrinks its caches, delays writes and finally rejects them (auto: 90% of " +
			"the container's memory limit, if any; off: no budget)",
	},
	{
		Name: "fair-scheduling", Kind: Bool, Group: Own, Default: "true",
		traits: embeddable | uniform,
		Help: "While CPU time is short, queue the heaviest users (without authentication, " +
			"certificate names or hosts) so that lighter ones keep their latency",
	},
	{
		Name: "user-rate-limits", Kind: List, Group: Own, Common: true,
		traits: embeddable | uniform | protects | restricts,
		Help: "Maximum request cost per second on this member, by user, such as " +
			"batch=500,*=5000; a small request costs 1, and * applies to each other user except " +
			"root, and to each unauthenticated host",
	},
	{
		Name: "kubernetes-shares", Kind: Bool, Group: Own, Default: "false",
		traits: embeddable | uniform,
		Help: "Reject or delay only the Kubernetes resource that fills or saturates the store, " +
			"and compact the history before others are rejected; set it on all members",
		field: func(c *node.Config) any { return &c.Server.KubernetesShares },
	},
	{
		Name: "max-leases", Kind: Uint, Group: Own, Default: "0",
		NoEtcdVariable: true, traits: embeddable | uniform | protects,
		Help: "Maximum number of leases in the cluster, of which one client gets at most eight " +
			"ninths; 0 means no limit",
		field: func(c *node.Config) any { return &c.Server.MaxLeases },
	},
	{
		Name: "audit-log", Kind: Text, Group: Own, Common: true, traits: embeddable | protects,
		Help: "File to which writes, administration, logins and denied requests are appended as " +
			"JSON lines, or stdout",
	},
	{
		Name: "audit-log-reads", Kind: List, Group: Own, traits: embeddable | protects | cumulative,
		Help: "Key prefixes whose reads are also recorded in the audit log, or * for all keys",
	},
	{
		Name: "audit-log-max-size", Kind: Text, Group: Own, Default: "100MiB",
		traits: embeddable | protects,
		Help:   "Size at which the audit log is rotated (0: never, for use with logrotate)",
	},
	{
		Name: "audit-log-max-files", Kind: Uint, Group: Own, Default: "10",
		traits: embeddable | protects,
		Help:   "Number of rotated audit log files to keep",
	},
	{
		Name: "audit-log-on-failure", Kind: Text, Group: Own, Default: "continue",
		Choices: []string{"continue", "reject"}, traits: embeddable | protects,
		Help: "What to do while the audit log cannot be written: continue serving and record " +
			"a gap once the buffer is full, or reject the requests that would be recorded",
	},
	{
		Name: "snapshot-send-rate", Kind: Uint, Group: Own, Default: "0",
		traits: embeddable | uniform,
		Help: "Total bandwidth for sending snapshots to lagging members, in bytes per second, at " +
			"least 65536 (0: automatic; at least 8 MiB/s, and as much more as does not " +
			"raise the latency of client requests)",
		field: func(c *node.Config) any { return &c.Server.SnapshotSendRate },
	},
	{
		Name: "autopilot", Kind: Bool, Group: Own, Default: "false", Common: true,
		traits: embeddable,
		Help: "Replace members that have lost their data, derive the quota from the members' " +
			"disks, compact the history near the quota, and clear the NOSPACE alarm; " +
			"set it on all members",
		field: func(c *node.Config) any { return &c.Server.Autopilot },
	},
	{
		Name: "autopilot-if-new", Kind: Bool, Group: Own, Default: "false",
		NoEtcdVariable: true, traits: embeddable,
		Help: "Unless --autopilot is set, turn it on only in a new cluster or in one that has " +
			"run with it",
	},
	{
		Name: "autopilot-marker", Group: Own,
		NoEtcdVariable: true, traits: embeddable | isPath | protects,
		Help: "File outside the data volume that a member creates once it has data; while it " +
			"exists, the member never bootstraps a new cluster. The environment variable " +
			"applies only with --autopilot",
		field: func(c *node.Config) any { return &c.Marker },
	},
	{
		Name: "autopilot-replace-interval", Kind: Duration, Group: Own, Default: "5s",
		traits: embeddable,
		Help: "Minimum time between two replacements by --autopilot; it doubles for a member " +
			"that is replaced more than three times in a row",
		field: func(c *node.Config) any { return &c.Server.ReplaceInterval },
	},
	{
		Name: "autopilot-rebuild-after", Kind: Duration, Group: Own, Default: "0s",
		NoEtcdVariable: true, traits: embeddable,
		Help: "With --autopilot, rebuild the copies of logical clusters on other machines once " +
			"their machine has been down for this long; at least 10s (0s: only after its removal)",
		field: func(c *node.Config) any { return &c.RebuildAfter },
	},
	{
		Name: "remove-dead-after", Kind: Duration, Group: Own, Default: "0s",
		traits: embeddable | uniform,
		Help: "Automatically remove a voting member that has been unreachable " +
			"from the leader for this long, provided that all other members are reachable; " +
			"at least 10s (0s: disabled)",
		field: func(c *node.Config) any { return &c.Server.RemoveDeadAfter },
	},
	{
		Name: "remove-dead-floor", Kind: Uint, Group: Own, Default: "3",
		traits: embeddable | uniform,
		Help:   "Minimum number of voting members that --remove-dead-after leaves in the cluster",
		field:  func(c *node.Config) any { return &c.Server.RemoveDeadFloor },
	},
	{Name: "transport", Group: Own, Default: "native", Choices: []string{"native", "grpc-go"},
		Lenient:  true,
		Help:     "gRPC server implementation for clients, selectable in older versions",
		NoEffect: "Kvorum always uses its own gRPC server"},
	{
		Name: "watch-early-progress", Kind: Bool, Group: Own, Default: "true", NoEtcdVariable: true,
		traits: embeddable,
		Help: "Once a watch stream has requested progress, notify it of new revisions without " +
			"waiting for its next request; this speeds up Kubernetes' consistent reads",
	},
	{
		Name: "strict-health", Kind: Bool, Group: Own, Default: "true", NoEtcdVariable: true,
		traits: embeddable,
		Help: "Answer etcd's gRPC clients as installers expect: a learner without --learner " +
			"rejects linearizable ranges, and Status fails until the member has joined and " +
			"omits exhausted limits and --force-new-cluster from its errors",
		field: func(c *node.Config) any { return &c.GRPC.StrictHealth },
	},
	{
		Name: "strict-startup", Kind: Bool, Group: Own, Default: "false", NoEtcdVariable: true,
		Help: "Like etcd, complete no gRPC connection until the member is ready, not even for " +
			"status or a snapshot; for load-balancing clients that do not retry",
		field: func(c *node.Config) any { return &c.GRPC.StrictStartup },
	},
	{Name: "kernel-tuning", Kind: Bool, Group: Own, Default: "true", NoEtcdVariable: true,
		Help: "On Linux, save CPU time with a timer slack of 1 ms"},
	{Name: "stop-with-stdin", Kind: Bool, Group: Own, Default: "false", Common: true,
		Help: "Also shut down when standard input is closed; \"kvorum up\" sets this so that its " +
			"members exit with it"},
}

// Flags returns the table of all flags. The caller must not modify it.
func Flags() []Flag { return table }

// index maps names to flags.
var index = sync.OnceValue(func() map[string]*Flag {
	m := make(map[string]*Flag, len(table))
	for i := range table {
		m[table[i].Name] = &table[i]
	}
	return m
})

// Lookup returns the flag with the given name, or nil.
func Lookup(name string) *Flag { return index()[name] }
