package config

import (
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxReplaceInterval limits --autopilot-replace-interval.
const maxReplaceInterval = 30 * 24 * time.Hour

// addAutopilot checks --autopilot and the flags that start with it.
func (s *builder) addAutopilot() error {
	f := s.flags
	interval := s.Server.ReplaceInterval
	if interval <= 0 || interval > maxReplaceInterval {
		return usage.Errorf("invalid --autopilot-replace-interval %v: must be positive and at "+
			"most %v", interval, maxReplaceInterval)
	}
	if f.Bool("autopilot-if-new") && !f.Given("autopilot") {
		s.Server.Autopilot, s.Server.AutopilotIfNew = true, true
	}
	// The systemd unit always has the variable, and the packages conclude from the file that
	// autopilot was on.
	if !s.Server.Autopilot && !f.GivenHere("autopilot-marker") {
		s.Marker = ""
	}
	if s.Marker != "" && isWithinOrTimeout(s.Marker, s.Server.DataDir) {
		return usage.Errorf("--autopilot-marker %s is inside the data directory and would be "+
			"lost with it: choose a path on another disk", s.Marker)
	}
	s.HasPeers = len(s.Server.InitialCluster) > 1 || f.Number("bootstrap-expect") > 1 ||
		f.Text("join")+f.Text("discovery-srv")+f.Text("discovery-endpoints") != ""
	for _, u := range s.Server.InitialCluster[s.Server.Name] {
		if s.Server.Autopilot && s.HasPeers && strings.HasPrefix(u, "unix") {
			return usage.Errorf("--autopilot requires http or https peer URLs, but this member "+
				"has %s: change the peer URLs, or omit --autopilot", u)
		}
	}
	return nil
}
