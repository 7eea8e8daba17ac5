package node

import (
	"path/filepath"

	"github.com/kvorum/kvorum/internal/feature/pki"
)

// loadRevocations reads the revocation lists, and adds them to the options of the ports.
func (c *Config) loadRevocations(clients, peers *certificates) (err error) {
	c.revocations, err = pki.Load(c.SharedCRLFile, c.Server.Logger, clients.port(), peers.port())
	if err != nil {
		return err
	}
	if c.SharedCRLFile != "" {
		c.Entry.Join.Options.Shared = clients.Options.Shared
	}
	if peers.Options.Shared != nil {
		c.Server.TrackPeerTLS = peers.Options.Shared.TrackDialed
	}
	return nil
}

func (t *certificates) port() pki.Port {
	return pki.Port{Kind: t.kind, Options: &t.Options, ReadsPipe: t.readsPipe()}
}

// startRevocations returns once the reachable peers have sent their lists.
func (c *Config) startRevocations() {
	dir := filepath.Join(c.Server.DataDir, fixturesDir)
	c.revocations.Start(&c.Server, dir, c.Entry.Join.At, joiner{c}.peerClient())
}

func (c *Config) revocationSettings() pki.Settings {
	settings := pki.Settings{SharedFile: c.SharedCRLFile}
	for _, t := range []TLS{c.ClientTLS, c.PeerTLS} {
		port := pki.Port{Options: &t.Options, ReadsPipe: t.readsPipe()}
		settings.Ports = append(settings.Ports, port)
	}
	return settings
}

func (c *Config) checkRestoredRevocations() error {
	return c.revocationSettings().CheckRestored(c.Server.FS, c.Server.DataDir)
}
