package hammer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Limits of a load.
const (
	// MaxClients limits Load.Clients.
	MaxClients = 100_000
	// MaxKinds limits the number of request kinds that one run reports separately.
	MaxKinds = 32
	// DefaultTimeout is the default of Load.Timeout.
	DefaultTimeout = 5 * time.Second
)

// ErrUnknown is returned or wrapped by a Client if the request may or may not have been applied.
var ErrUnknown = errors.New("the outcome is unknown")

// ErrStop is returned by a Client that has sent nothing, to end the load early. It is not counted
// as a request. Requests in flight are allowed to complete.
var ErrStop = errors.New("the load was stopped")

// Client sends the requests of one simulated client. It is called from a single goroutine.
type Client interface {
	// Do sends the next request, waits for the response, and returns the request's kind, such as
	// "put". Results are kept per kind. ctx is canceled if the request exceeds Load.Timeout, and Do
	// must then return promptly.
	Do(ctx context.Context) (kind string, err error)
}

// ClientFunc adapts a function to the Client interface.
type ClientFunc func(ctx context.Context) (kind string, err error)

// Do calls f.
func (f ClientFunc) Do(ctx context.Context) (string, error) { return f(ctx) }

// Load describes the load to generate. The zero value of a field selects its default.
type Load struct {
	// Clients is the number of concurrent clients. The default is 1.
	Clients int
	// Think is the delay after each response in a closed loop. A uniformly random delay of up to
	// ThinkMore is added to it.
	Think, ThinkMore time.Duration
	// Rate is the number of requests per second in an open loop. Zero selects a closed loop.
	Rate float64
	// The load ends after Duration, after Requests requests in total, or when every client has sent
	// Each requests, whichever comes first. At least one of them must be set. The warm-up does not
	// count toward any of them.
	Duration time.Duration
	Requests int64
	Each     int64
	// WarmUpMax limits the warm-up, which ends as soon as throughput and latency are steady. Zero
	// disables the warm-up.
	WarmUpMax time.Duration
	// Timeout limits each request. The default is DefaultTimeout.
	Timeout time.Duration
	// Interval is the length of each entry in Result.Intervals. The default depends on Duration.
	Interval time.Duration
	// Tell, if set, is a progress callback that is called at the end of each interval.
	Tell func(Interval)
}

// Validate fills in the defaults, and returns an error if the load is invalid.
func (l *Load) Validate() error {
	l.Clients = cmp.Or(l.Clients, 1)
	l.Timeout = cmp.Or(l.Timeout, DefaultTimeout)
	if l.Interval == 0 {
		l.Interval = defaultInterval(l.Duration)
	}
	switch {
	case l.Clients < 1 || l.Clients > MaxClients:
		return fmt.Errorf("invalid number of clients %d: expected 1 to %d", l.Clients, MaxClients)
	case l.Duration < 0 || l.Requests < 0 || l.Each < 0 ||
		l.Duration == 0 && l.Requests == 0 && l.Each == 0:
		return errors.New("a positive duration or number of requests is required")
	case !(l.Rate >= 0 && l.Rate <= 1e9): // also rejects NaN
		return fmt.Errorf("invalid rate %g: expected 0 to 1e9 requests per second", l.Rate)
	case l.Think < 0 || l.ThinkMore < 0 || l.Think+l.ThinkMore > 0 && l.Rate > 0:
		return errors.New("think time must not be negative and cannot be combined with a rate")
	case l.Timeout < 0 || l.WarmUpMax < 0 || l.Interval < minInterval:
		return fmt.Errorf("durations must not be negative, and the interval must be at least %v",
			minInterval)
	}
	return nil
}

const (
	minInterval = 10 * time.Millisecond
	// targetIntervals is the approximate maximum number of intervals in a run of known duration.
	targetIntervals = 600
)

func defaultInterval(duration time.Duration) time.Duration {
	if duration == 0 {
		return time.Second
	}
	return max(200*time.Millisecond, (duration / targetIntervals).Round(100*time.Millisecond))
}
