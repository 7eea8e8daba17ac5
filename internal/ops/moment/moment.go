package moment

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
)

const (
	// maxClockSkew is how far a time may lie in the future, because it comes from a member's clock.
	maxClockSkew = time.Minute
	// maxOvernight is the age up to which a time without a date can be yesterday's. An older one is
	// more likely a time of today that is still to come, in the wrong zone or with a typo.
	maxOvernight = 12 * time.Hour
)

// Moment is a revision or a time. The zero value is the present.
type Moment struct {
	Revision int64
	Time     time.Time
	// IsRelative is set if Time was computed from the local clock, which may be wrong. Only its
	// distance from now counts.
	IsRelative bool
}

// IsZero reports whether m is the present.
func (m Moment) IsZero() bool { return m.Revision == 0 && m.Time.IsZero() }

// Message returns m in the form of the API, or nil for the present.
func (m Moment) Message() *keyspb.Moment {
	switch {
	case m.IsZero():
		return nil
	case m.Time.IsZero():
		return &keyspb.Moment{Revision: m.Revision}
	}
	message := &keyspb.Moment{UnixMillis: max(m.Time.UnixMilli(), 1)} // 0 would mean no time
	if m.IsRelative {
		message.AgeMillis = max(time.Since(m.Time).Milliseconds(), 1)
	}
	return message
}

// Describe shows how a time was understood, because its date and zone may be implicit.
func (m Moment) Describe(revision int64) string {
	if m.Time.IsZero() {
		return fmt.Sprint("revision ", revision)
	}
	return fmt.Sprintf("revision %d (%s, %v ago)", revision, m.Time.Local().Format(time.RFC3339),
		max(time.Since(m.Time), 0).Round(time.Second))
}

// Flag is a pflag.Value for a Moment.
type Flag struct {
	Moment
	// Text is the moment as the user typed it.
	Text string
}

// String implements pflag.Value.
func (f *Flag) String() string { return f.Text }

// Type implements pflag.Value.
func (f *Flag) Type() string { return "moment" }

// Set implements pflag.Value.
func (f *Flag) Set(text string) (err error) {
	f.Text = text
	f.Moment, err = Parse(strings.TrimSpace(text), time.Now())
	return err
}

// Parse reads a revision, a time or a duration before now.
func Parse(text string, now time.Time) (Moment, error) {
	revision, err := strconv.ParseInt(text, 10, 64)
	if err == nil && revision > 0 {
		return Moment{Revision: revision}, nil
	}
	if age := parseAge(text); age > 0 || text == "now" {
		return Moment{Time: now.Add(-age), IsRelative: true}, nil
	}
	at, err := ParseTimestamp(text, now)
	switch {
	case errors.Is(err, ErrTimeFormat):
		return Moment{}, errors.New("expected a revision, a time such as 14:03 or " +
			"2026-12-20T14:03:07Z, or a duration before now such as 90m")
	case err != nil:
		return Moment{}, err
	case at.Sub(now) > maxClockSkew:
		return Moment{}, errors.New("the time is in the future: check its time zone, " +
			"and this machine's clock")
	case isClockTime(text) && at.Day() != now.In(at.Location()).Day() && now.Sub(at) > maxOvernight:
		return Moment{}, fmt.Errorf("the time is later than now, %s: check its time zone, "+
			"or add yesterday's date", now.Format("15:04:05 MST"))
	}
	return Moment{Time: at}, nil
}

// isClockTime reports whether a valid time starts with the hour, and so has no date.
func isClockTime(text string) bool {
	hour, _, _ := strings.Cut(text, ":")
	return len(hour) <= len("14")
}

// parseAge returns the duration in a text such as 90m, -90m or "2d ago", or else 0.
func parseAge(text string) time.Duration {
	text = strings.TrimPrefix(strings.TrimSuffix(text, " ago"), "-")
	if number, isDays := strings.CutSuffix(text, "d"); isDays {
		days, _ := strconv.ParseUint(number, 10, 16) // at most 179 years, which cannot overflow
		return time.Duration(days) * 24 * time.Hour
	}
	age, _ := time.ParseDuration(text)
	return age
}
