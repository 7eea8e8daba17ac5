package netutil

import (
	"net/http"
	"time"
)

// MaxClockSkew is the difference between two clocks that needs no attention. etcd has the same
// limit.
const MaxClockSkew = time.Second

// ClockOffset is how far a peer's clock is ahead of the local one. The true value is within
// Uncertainty of Estimate. The zero value means that there is no evidence of a difference.
type ClockOffset struct{ Estimate, Uncertainty time.Duration }

// clockOffset evaluates the Date of a response to a request that was sent at the given time.
func clockOffset(date string, sent, received time.Time) ClockOffset {
	peer, err := http.ParseTime(date)
	if err != nil {
		return ClockOffset{}
	}
	// The peer has read its clock at any time between sent and received, and has rounded it down to
	// a whole second.
	halfTrip := received.Sub(sent) / 2
	return ClockOffset{
		Estimate:    peer.Add(time.Second / 2).Sub(sent.Add(halfTrip)),
		Uncertainty: halfTrip + time.Second/2,
	}
}

// Exceeds reports whether the clocks certainly differ by more than limit.
func (o ClockOffset) Exceeds(limit time.Duration) bool {
	return o.Estimate.Abs()-o.Uncertainty > limit
}

// DescribeOffset returns a text such as "10m0s ahead of" or "3s behind".
func DescribeOffset(offset time.Duration) string {
	amount := offset.Abs().Round(time.Second).String()
	if offset < 0 {
		return amount + " behind"
	}
	return amount + " ahead of"
}
