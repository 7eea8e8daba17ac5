package node

import "testing"

func TestClientCRLFileClosesConnections(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 1, func(s *secureCluster, c *Config) {
		c.ClientTLS.Options.CRLFile = s.ca.Revoke("crl", true)
	})
	app := s.ca.Issue("app", "app")
	revoked := s.connect(app, s.clients[0], "")
	valid := s.connect(s.ca.Issue("other", "other"), s.clients[0], "")
	s.ca.Revoke("crl", true, app.Serial)
	s.await("the revoked client's connection is closed", func() bool { return !responds(revoked) })
	if !responds(valid) {
		t.Error("a valid client has lost its connection")
	}
	s.ca.Revoke("crl", true)
	if s.connect(app, s.clients[0], "") == nil {
		t.Error("an entry that was removed from the file still applies")
	}
}

func TestPeerCRLFileKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 3, func(s *secureCluster, c *Config) {
		c.PeerTLS.Options.CRLFile = s.ca.Revoke("crl", true)
	})
	first := s.nodes[0]
	deferred := func() int { return len(first.cfg.revocations.Deferred()) }
	s.ca.Revoke("crl", true, s.pairs[1].Serial, s.pairs[2].Serial)
	s.await("two revocations are deferred", func() bool { return deferred() == 2 })
	s.await("the quorum works", func() bool { return first.Local().Barrier(t.Context()) == nil })
	conn := s.connect(s.pairs[2], s.peers[0], "")
	if conn == nil {
		t.Fatal("a voter that the quorum needs is rejected")
	}

	s.ca.Revoke("crl", true, s.pairs[2].Serial)
	s.await("the revoked voter is cut off", func() bool {
		return s.connect(s.pairs[2], s.peers[0], "") == nil
	})
	s.await("its connection is closed", func() bool { return !responds(conn) })
	s.await("the quorum works", func() bool { return first.Local().Barrier(t.Context()) == nil })
}
