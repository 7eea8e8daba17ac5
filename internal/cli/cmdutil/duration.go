package cmdutil

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// LongDuration is the value of a duration flag that also accepts a number of days, such as 90d.
type LongDuration time.Duration

// longDuration is the syntax of Prometheus, whose parser would delay the start of every command.
var longDuration = textutil.Regexp(
	`^(?:0|(?:(\d+)y)?(?:(\d+)w)?(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?(?:(\d+)ms)?)$`)

// Set implements pflag.Value.
func (d *LongDuration) Set(text string) error {
	errInvalid := errors.New("expected a whole number and a unit, such as 365d or 12h")
	match := longDuration().FindStringSubmatch(text)
	if match == nil || text == "" {
		return errInvalid
	}
	const day = 24 * time.Hour
	var total time.Duration
	for i, unit := range []time.Duration{
		365 * day, 7 * day, day, time.Hour, time.Minute, time.Second, time.Millisecond,
	} {
		n, err := strconv.ParseInt(cmp.Or(match[i+1], "0"), 10, 64)
		if err != nil || time.Duration(n) > (math.MaxInt64-total)/unit {
			return errInvalid
		}
		total += time.Duration(n) * unit
	}
	*d = LongDuration(total)
	return nil
}

// String implements pflag.Value.
func (d *LongDuration) String() string {
	if *d == 0 {
		return "0" // the help omits this default, but not "0s"
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (d *LongDuration) Type() string { return "duration" }

// ExplainsErrors makes SuggestFlag show the error from Set. Its own advice is to append "s".
func (d *LongDuration) ExplainsErrors() {}
