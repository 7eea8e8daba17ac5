package config

import (
	"slices"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// An empty value is often an unset variable in a script or a template. But etcd's sample file, and
// the environment files of its packages, list unused settings with empty values. For etcd's flags,
// a file key or an ETCD_ variable therefore counts as unset if it is empty.

// noteEmpty records that a flag has an empty value which does not mean "unset". as is the flag, the
// variable or the key that has it.
func (s *settings) noteEmpty(name, as string) {
	if s.empty == nil {
		s.empty = make(map[string]string)
	}
	s.empty[name] = as
}

// isEmpty reports whether a flag has an empty value from noteEmpty, and no other source sets it.
func (c *Config) isEmpty(name string) bool {
	return c.empty[name] != "" && (!c.Given(name) || len(c.List(name)) == 0)
}

// checkEmpty returns an error if an empty value turns a protection off, or makes a new member start
// in another directory or cluster. addSecrets checks the secrets.
func (s *builder) checkEmpty() error {
	for _, name := range keysOf(s.flags.empty) {
		if s.flags.isEmpty(name) && s.requiresValue(name) && !s.forCommand {
			return usage.Errorf("%s is empty: specify a value or, to run without it, "+
				"remove the setting", s.flags.empty[name])
		}
	}
	return nil
}

// requiresValue reports whether the absence of a flag would go unnoticed, and put data at risk.
func (s *builder) requiresValue(name string) bool {
	tls, urls := s.ClientTLS.Options, slices.Concat(s.Clients, s.HTTPClients, s.REST)
	prefix := ""
	if Lookup(name).has(forPeers) {
		tls, urls = s.PeerTLS.Options, s.Peers
		prefix = "peer-"
	}
	secure := slices.ContainsFunc(urls, netutil.Secure)
	// A template that renders every flag leaves these empty if the port verifies no certificates.
	verifies := secure && (tls.TrustedCAFile != "" || !s.flags.declinesCertificates(prefix))
	switch name {
	case "archive", "audit-log", "config-file", "console-read-only", "hold-upgrade",
		"host-whitelist", "max-leases", "shared-crl-file", "strict-auth", "user-rate-limits",
		"witness":
		return true
	case "archive-all-days", "archive-daily-days", "archive-weekly-days":
		return s.Server.Archive != nil
	case "audit-log-reads", "audit-log-on-failure":
		return s.Server.Audit != nil
	case "trusted-ca-file", "client-cert-auth", "peer-trusted-ca-file", "peer-client-cert-auth":
		return verifies && tls.TrustedCAFile == ""
	case "client-crl-file", "peer-crl-file":
		return verifies
	case "client-cert-allowed-cn", "client-cert-allowed-hostname",
		"peer-cert-allowed-cn", "peer-cert-allowed-hostname": // these exclude each other
		return verifies && len(tls.AllowedCNs)+len(tls.AllowedHostnames) == 0
	case "data-dir", "initial-snapshot":
		return !s.started
	case "initial-cluster", "join", "discovery-srv", "discovery-endpoints":
		return !s.started && !s.HasPeers && !s.listsMembers()
	}
	return false
}
