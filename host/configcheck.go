package host

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// validateReplica rejects the settings that replica.Open would reject. A member without a group
// calls that only when it is added, long after Open has returned.
func (c Config) validateReplica() error {
	heartbeat := cmp.Or(c.HeartbeatTicks, replica.DefaultHeartbeatTicks)
	election := cmp.Or(c.ElectionTicks, replica.DefaultElectionTicks)
	switch {
	case c.TickInterval < 0:
		return fmt.Errorf("host: Config.TickInterval is %v, must be positive", c.TickInterval)
	case heartbeat < 0 || heartbeat >= election:
		return fmt.Errorf("host: Config.HeartbeatTicks is %d, must be from 1 to "+
			"ElectionTicks-1 (%d)", heartbeat, election-1)
	case c.Limits.CommandBytes > replica.MaxCommandBytes:
		return fmt.Errorf("host: Limits.CommandBytes is %d, must be at most %d",
			c.Limits.CommandBytes, replica.MaxCommandBytes)
	}
	// The log checks its options first, and then finds nothing to open.
	_, err := raftlog.Open(raftlog.Options{
		FS: vfs.NewMem(), Dir: "none", SegmentSizeBytes: c.Limits.SegmentBytes,
	})
	if errors.Is(err, raftlog.ErrOptions) {
		return fmt.Errorf("host: Limits.SegmentBytes: %w", err)
	}
	return nil
}

// validateTLS rejects security settings that would protect less than they appear to.
func (c Config) validateTLS() error {
	if c.Authorize != nil && c.TLS.TrustedCAFile != "" && len(c.TLS.PeerCNs) == 0 {
		return errors.New("host: any trusted certificate could act as a member " +
			"and bypass Config.Authorize: " +
			"list the common names of the members' certificates in TLS.PeerCNs (--peer-cn)")
	}
	if err := cmp.Or(c.TLS.validateCertificate(), c.TLS.validatePeers()); err != nil {
		return err
	}
	switch {
	case c.ClientTLS == nil:
		return nil
	case !c.hasClientPort():
		return errors.New(
			"host: Config.ClientTLS applies only to the clients' own port: set Config.ClientListen")
	case len(c.ClientTLS.PeerCNs) > 0:
		return errors.New("host: members do not use the clients' port: move PeerCNs from " +
			"Config.ClientTLS to Config.TLS")
	}
	if err := c.ClientTLS.validateCertificate(); err != nil {
		return fmt.Errorf("host: Config.ClientTLS: %w", err)
	}
	return nil
}

// validateCertificate rejects restrictions on a port that has no TLS, and so admits every client.
func (t TLS) validateCertificate() error {
	const remedy = ", but this member has no certificate: set --cert-file and --key-file"
	switch {
	case t.CertFile != "" || t.KeyFile != "":
	case t.TrustedCAFile != "":
		return errors.New("a trusted CA is set" + remedy)
	case len(t.AllowedCNs) > 0:
		return errors.New("allowed common names are set" + remedy)
	case t.CRLFile != "":
		return errors.New("a certificate revocation list is set" + remedy)
	}
	return nil
}

// logIgnoredSettings warns about settings that others make ineffective. A member works despite
// them, so they are not errors.
func (c *Config) logIgnoredSettings() {
	hasArchive := c.Archive != nil
	for _, rule := range []struct {
		ignored         bool
		setting, reason string
	}{
		{c.Learner && len(c.Join) == 0, "Learner",
			"it requires Join; otherwise, use Member.AddLearner"},
		{c.Records && !hasArchive, "Records", "without Archive, no backup is written"},
		{(c.RestoreTestState != nil || c.RestoreTestInterval > 0) && !hasArchive,
			"RestoreTestState and RestoreTestInterval", "they require Archive"},
	} {
		if rule.ignored {
			c.Logger.Warn("ignoring a setting", "setting", rule.setting, "reason", rule.reason)
		}
	}
}
