package config

import (
	"fmt"
	"strconv"
	"strings"
)

// experimental maps the --experimental- flags of etcd 3.6 to their names in 3.7.
var experimental = func() map[string]string {
	m := make(map[string]string)
	for name := range strings.FieldsSeq(`bootstrap-defrag-threshold-megabytes compact-hash-check-time compaction-batch-limit compaction-sleep-interval
		corrupt-check-time distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate
		distributed-tracing-service-name downgrade-check-time enable-distributed-tracing memory-mlock peer-skip-client-san-verification
		snapshot-catchup-entries warning-apply-duration warning-unary-request-duration watch-progress-notify-interval`) {
		m["experimental-"+name] = name
	}
	m["experimental-snapshot-catch-up-entries"] = "snapshot-catchup-entries" // the spelling in a file
	return m
}()

// experimentalGates maps the --experimental- flags of etcd 3.6 to the feature gates that replace
// them.
var experimentalGates = map[string]string{
	"experimental-compact-hash-check-enabled":        "CompactHashCheck",
	"experimental-enable-lease-checkpoint":           "LeaseCheckpoint",
	"experimental-enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
	"experimental-initial-corrupt-check":             "InitialCorruptCheck",
	"experimental-stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
	"experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}

// ignored lists flags of older versions that etcd accepts as boolean flags and ignores.
var ignored = map[string]bool{
	"cluster-active-size": true, "cluster-remove-delay": true, "cluster-sync-interval": true,
	"config": true, "force": true,
	"max-result-buffer": true, "max-retry-attempts": true, "peer-heartbeat-interval": true,
	"peer-election-timeout": true,
	"retry-interval":        true, "snapshot": true, "v": true, "vv": true,
	"test.coverprofile": true, "test.outputdir": true,
}

// ignoredKeys are keys from the sample file of etcd 3.4 and earlier.
var ignoredKeys = map[string]bool{
	"debug": true, "log-package-levels": true, "logger-package-levels": true,
}

// removedFlags are the flags of etcd 3.5 and 3.6 that 3.7 no longer has. They all belong to
// the v2 API. They accept any value, and a Bool needs none.
var removedFlags = map[string]Flag{
	"enable-v2": {Kind: Bool}, "experimental-enable-v2v3": {},
	"discovery": {}, "discovery-proxy": {},
	"proxy": {}, "proxy-failure-wait": {}, "proxy-refresh-interval": {},
	"proxy-dial-timeout": {}, "proxy-write-timeout": {}, "proxy-read-timeout": {},
}

func (s *settings) setRemoved(name, text string) {
	if s.removed == nil {
		s.removed = make(map[string]string)
	}
	s.removed[name] = text
}

func (c *Config) warnOfRemoved() {
	for _, name := range keysOf(c.removed) {
		on, _ := strconv.ParseBool(c.removed[name])
		if name == "enable-v2" && on ||
			name == "experimental-enable-v2v3" && c.removed[name] != "" {
			c.Warn("Kvorum does not serve the v2 API; clients that use /v2/ will fail and must "+
				"move to the v3 API", "flag-name", name)
		} else {
			c.Warn("flag is no longer supported - ignoring", "flag-name", name)
		}
	}
}

// checkV2Settings rejects the etcd v2 settings (proxy and discovery) that take effect on a first
// start. Ignoring them would bootstrap an unintended single-member cluster. Once the data directory
// holds a member, etcd ignores them too.
func (s *builder) checkV2Settings() error {
	// etcd 3.7 ignores both variables, so scripts may use them for other values.
	mode, url := s.flags.removed["proxy"], s.flags.removed["discovery"]
	if mode == "readonly" || yamlBool(mode) == "true" {
		return fmt.Errorf("the proxy setting is %q, but Kvorum has no proxy for the v2 API: "+
			"remove the setting to run a member, or forward v3 clients with "+
			"`kvorum etcd gateway start --endpoints HOST:2379`", mode)
	}
	if strings.Contains(url, "://") && !s.excludesDiscovery() {
		return fmt.Errorf("the discovery setting is %q, but Kvorum does not support discovery "+
			"through the v2 API: replace it with --initial-cluster, or with "+
			"--discovery-endpoints and --discovery-token", url)
	}
	return nil
}

// deprecated maps the deprecated flags of etcd 3.7 to etcd's warnings.
var deprecated = map[string]string{
	"max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
	"v2-deprecation": "--v2-deprecation is deprecated and scheduled for removal in v3.8. The " +
		"default value is enforced, ignoring user input.",
}
