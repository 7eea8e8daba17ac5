package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// CheckOpen runs those steps of Open that change nothing, and tests that the directories are
// writable. The member may be running. The identity is zero if the data directory has none.
// hasEtcdData is set if the member would take over the data of an etcd member.
func (c Config) CheckOpen(hasEtcdData bool) (id datadir.Identity, err error) {
	c = c.WithDefaults()
	if err := c.CheckSettings(hasEtcdData); err != nil {
		return id, err
	}
	return datadir.Preflight(c.FS, c.DataDir, c.LogDir)
}

// CheckSettings is the part of CheckOpen that writes no file.
func (c Config) CheckSettings(hasEtcdData bool) error {
	c = c.WithDefaults()
	if err := c.validate(!hasEtcdData && !datadir.Started(c.FS, c.DataDir)); err != nil {
		return err
	}
	_, err := c.loadJWT()
	return err
}

// preflight returns an error if the process would not return from a restart. Open files and
// connections hide most of the reasons.
func (s *Server) preflight() error {
	if s.cfg.Next == nil {
		return s.preflightWith(s.cfg)
	}
	next, err := s.cfg.Next()
	if err != nil && !errors.Is(err, monitor.ErrConfigMissing) {
		return err
	}
	return cmp.Or(s.preflightWith(next), err)
}

// preflightWith checks a restart with the configuration next.
func (s *Server) preflightWith(next Config) error {
	switch id, err := next.CheckOpen(s.Local.Etcd() != nil); {
	case err != nil:
		return err
	case id.Disk != s.Local.Disk():
		return fmt.Errorf("--data-dir is now %s, which does not hold this member's data",
			next.DataDir)
	case next.ForceNewCluster && !s.cfg.ForceNewCluster && len(s.Local.Members()) > 1:
		return errors.New("--force-new-cluster is now set")
	}
	err := cmp.Or(s.connectToPeers(next), s.checkLog())
	if check := s.extensions.CheckRestart; err == nil && check != nil {
		return check()
	}
	return err
}

// connectToPeers opens a new connection to each peer that the member can reach now, and has the
// peer open one to the member.
func (s *Server) connectToPeers(next Config) error {
	client := bootstrap.PeerClient{TLS: next.PeerTLS, Dialer: next.PeerDialer}
	for _, m := range s.Local.Members() {
		if m.ID == s.Local.ID() || !s.Local.Connected(m.ID) {
			continue
		}
		if err := client.Connect(context.Background(), m.PeerURLs...); err != nil {
			return fmt.Errorf("a new connection to %s failed: %w", m.Name, err)
		}
		if err := s.Monitor.Meter.Network.CheckInbound(context.Background(), m); err != nil {
			return err
		}
	}
	return nil
}

func (s *Server) checkLog() error {
	err := s.Integrity.ScrubLog(nil)
	return cmp.Or(s.Integrity.LogDamage(), err) // without the advice for a stopped member
}

// CheckFiles returns an error if the member's files would keep it from starting again.
func (s *Server) CheckFiles() error {
	_, err := datadir.Preflight(s.cfg.FS, s.cfg.DataDir, s.cfg.LogDir)
	return cmp.Or(err, s.checkLog())
}
