package node

import (
	"github.com/kvorum/kvorum/internal/feature/autopilot"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/pki"
	"github.com/kvorum/kvorum/internal/feature/shares"
	"github.com/kvorum/kvorum/internal/feature/witness"
	"github.com/kvorum/kvorum/internal/member"
)

// This file is the only place that attaches features to a member. Their doc.go files describe what
// each of them sets.

// rootFeatures returns the features of the member that has the machine's ports and data directory.
func rootFeatures(cfg *Config, machine tenants) []member.Feature {
	return []member.Feature{
		witness.Attach,
		autopilot.Attach,
		pki.Exchanging(cfg.revocations),
		machine.RootFeature,
	}
}

// tenantFeatures returns the features of the member of a logical cluster.
func tenantFeatures(w logical.Wiring) []member.Feature {
	return []member.Feature{
		witness.Following(w.WitnessModel, w.WitnessPath),
		autopilot.Scoped(w.HasAutopilot, w.RootHasAutopilot),
		w.Policies,
	}
}

// openMember opens a member with the features that all members have, and then with more. The
// archiver is nil if the member has no archive.
func openMember(cfg *Config, more []member.Feature) (
	s *member.Server, archiver *backup.Archiver, err error,
) {
	cfg.Server.FollowsEtcd, err = migration.PrepareDataDir(cfg.Server, cfg.MigrationMemory)
	if err != nil {
		closeListeners(cfg.Server.PeerListeners)
		return nil, nil, err
	}
	common := []member.Feature{
		migration.Attach,
		shares.Attach,
		func(a *member.Assembly) error {
			archiver = backup.Attach(a)
			return nil
		},
	}
	s, err = member.Open(cfg.Server, append(common, more...)...)
	return s, archiver, err
}
