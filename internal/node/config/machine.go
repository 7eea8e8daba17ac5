package config

import (
	"time"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

var validZone = textutil.Regexp(`^[\w./:-]{0,63}$`)

// minRebuildAfter keeps a restart from counting as the loss of a machine.
const minRebuildAfter = 10 * time.Second

// addMachine checks the flags that concern logical clusters.
func (s *builder) addMachine() error {
	if !validZone().MatchString(s.Zone) {
		return usage.Errorf("invalid --zone %.80q: use at most 63 letters, digits, dashes, "+
			"underscores, dots, colons and slashes", s.Zone)
	}
	if s.ReserveQuotas && s.Server.Tuning.QuotaBytes < 0 {
		return usage.Errorf(
			"--reserve-quotas requires a default quota: remove the negative --quota-backend-bytes")
	}
	switch {
	case s.RebuildAfter == 0:
	case s.RebuildAfter < minRebuildAfter:
		return usage.Errorf("invalid --autopilot-rebuild-after %v: use at least %v, or 0s",
			s.RebuildAfter, minRebuildAfter)
	case !s.flags.Given("autopilot") && !s.flags.Bool("autopilot-if-new"):
		return usage.Errorf("--autopilot-rebuild-after requires --autopilot")
	}
	if s.Entry.Join.Learner && !s.started && s.flags.Text("join") == "" {
		return usage.Errorf("--learner requires --join: set it to the URL of a running member")
	}
	switch voters := s.flags.Int("statefulset-voters"); {
	case voters == 0:
	case s.Set == nil:
		return usage.Errorf("--statefulset-voters requires --statefulset")
	case voters < s.flags.Int("bootstrap-expect"):
		return usage.Errorf("invalid --statefulset-voters %d: must be at least --bootstrap-expect",
			voters)
	case s.Set.Ordinal() >= voters:
		s.Entry.Join.Learner = true
	}
	return nil
}
