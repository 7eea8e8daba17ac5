package member

import (
	"context"
	"encoding/json"
	"time"

	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/clusterclock"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// clockReport is the kind of report that returns a clusterclock.Reading.
	clockReport = "clock"
	// clockCheckInterval limits how long a drift or the pause of a virtual machine goes unnoticed.
	// A step of the clock is noticed by the next write. It is the interval of the pings, so that an
	// idle member wakes up no more often.
	clockCheckInterval = 4 * time.Second
	// sharedClockCheckInterval replaces it with SharesMachine. A machine can have hundreds of such
	// members.
	sharedClockCheckInterval = time.Minute
)

// clockPeers implements clusterclock.Config.Peers. It includes the learners, whose clocks are as
// good as the voters'.
func (s *Server) clockPeers() (peers []clusterclock.Peer) {
	for _, m := range s.Local.Members() {
		if m.ID == s.Local.ID() {
			continue
		}
		peers = append(peers, func(ctx context.Context) (r clusterclock.Reading, _ error) {
			report, err := s.Reports.Report(ctx, m.ID, clockReport, "")
			if err != nil {
				return r, err
			}
			err = json.Unmarshal(report, &r)
			return r, err
		})
	}
	return peers
}

// startClock keeps the member's clock checked.
func (s *Server) startClock(tasks *supervisor.Supervisor) {
	s.Reports.ServeReport(clockReport, func([]byte) (any, error) {
		return s.Local.Clock.Read(), nil
	})
	interval := clockCheckInterval
	if s.cfg.SharesMachine {
		interval = sharedClockCheckInterval
	}
	tasks.GoEvery(interval, func(ctx context.Context) {
		if wait.IsClosed(s.Local.Ready()) {
			s.Local.CheckClock(ctx)
		}
	})
}
