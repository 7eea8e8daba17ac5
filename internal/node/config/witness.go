package config

import (
	"github.com/kvorum/kvorum/internal/raft/backupflags"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/witness"
)

// addWitness configures the witness without accessing it, so that a member can start while the
// witness is unavailable.
func (s *builder) addWitness() error {
	text := s.flags.Text("witness")
	if text == "" {
		return nil
	}
	location, err := witness.Provider{}.Resolve(text)
	if err != nil {
		return usage.Errorf("--witness: %w", err)
	}
	if err := backupflags.CheckLocation(text); err != nil && !s.forCommand {
		return usage.Errorf("--witness: %w", err)
	}
	if isWithinOrTimeout(location, s.Server.DataDir) {
		return usage.Errorf("--witness %s is inside the data directory and would be lost with "+
			"this member: choose a location on a third machine", text)
	}
	s.Server.Witness = location
	return nil
}
