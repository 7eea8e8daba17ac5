package clusterclock

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// queryTimeout is short, because writes may be waiting for the check.
const queryTimeout = time.Second

// sample is a Reading relative to the local system clock. The zero value is that clock itself.
type sample struct {
	netutil.ClockOffset
	// agreed is the offset of Reading.Agreed. It is valid if hasAgreed is set.
	agreed    time.Duration
	hasAgreed bool
}

// query returns the samples of the peers that respond, relative to the system clock of base.
func query(ctx context.Context, peers []Peer, base *result) (samples []sample) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	responses := make(chan *sample, len(peers))
	for _, peer := range peers {
		running.Go(func() { responses <- measure(ctx, peer, base) })
	}
	agreeing := 1 // the local clock
	for range peers {
		s := <-responses
		if s == nil {
			continue
		}
		samples = append(samples, *s)
		if !s.Exceeds(tolerance) {
			agreeing++
		}
		// The remaining clocks cannot outvote a majority, so a peer that hangs delays no write.
		if agreeing > (len(peers)+1)/2 {
			break
		}
	}
	return samples
}

// measure returns nil if the peer does not respond.
func measure(ctx context.Context, peer Peer, base *result) *sample {
	sent := time.Since(base.at)
	r, err := peer(ctx)
	if err != nil {
		return nil
	}
	// The peer has read its clock at any time between the request and the response.
	halfTrip := (time.Since(base.at) - sent) / 2
	local := base.system + int64(sent+halfTrip)
	return &sample{
		ClockOffset: netutil.ClockOffset{
			Estimate: time.Duration(r.System - local), Uncertainty: halfTrip,
		},
		agreed: time.Duration(r.Agreed - local), hasAgreed: r.Agreed != 0,
	}
}

// median returns the offset of the median among the peers' clocks and the local one. Of two in the
// middle, it selects the one closer to expected, and isMajority is false unless they agree. Within
// the uncertainty of the measurement, the result is the closest to current, so that a slow response
// does not move the time.
func median(peers []sample, expected, current time.Duration) (_ time.Duration, isMajority bool) {
	all := append([]sample{{}}, peers...)
	slices.SortFunc(all, func(a, b sample) int { return cmp.Compare(a.Estimate, b.Estimate) })
	earlier, later := all[(len(all)-1)/2], all[len(all)/2]
	between := netutil.ClockOffset{
		Estimate:    later.Estimate - earlier.Estimate,
		Uncertainty: later.Uncertainty + earlier.Uncertainty,
	}
	chosen := earlier
	if expected > earlier.Estimate+between.Estimate/2 {
		chosen = later
	}
	offset := min(max(current, chosen.Estimate-chosen.Uncertainty),
		chosen.Estimate+chosen.Uncertainty)
	return offset, !between.Exceeds(netutil.MaxClockSkew)
}
