package keycmd

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// maxClockSkew is how far a time may lie in the future, because it comes from a member's clock.
	maxClockSkew = time.Minute
	// maxOvernight is the age up to which a time without a date can be yesterday's. An older one is
	// more likely a time of today that is still to come, in the wrong zone or with a typo.
	maxOvernight = 12 * time.Hour
)

const momentHelp = `

A moment is a revision, a time such as 14:03 or 2026-12-20T14:03:07Z, or a duration before now such
as 90m or 2d. A time without a zone is local, and one without a date is today, or yesterday if that
is at most 12 hours ago. The member reads compacted history from its archive.`

// momentFlag is a pflag.Value for a subtree.Moment.
type momentFlag struct {
	subtree.Moment
	text string
}

func (f *momentFlag) String() string { return f.text }

func (f *momentFlag) Type() string { return "moment" }

func (f *momentFlag) Set(text string) (err error) {
	f.text = text
	f.Moment, err = parseMoment(strings.TrimSpace(text), time.Now())
	return err
}

func parseMoment(text string, now time.Time) (subtree.Moment, error) {
	revision, err := strconv.ParseInt(text, 10, 64)
	if err == nil && revision > 0 {
		return subtree.Moment{Revision: revision}, nil
	}
	if age := parseAge(text); age > 0 || text == "now" {
		return subtree.Moment{Time: now.Add(-age), IsRelative: true}, nil
	}
	at, err := cmdutil.ParseTimestamp(text, now)
	switch {
	case errors.Is(err, cmdutil.ErrTimeFormat):
		return subtree.Moment{}, errors.New("expected a revision, a time such as 14:03 or " +
			"2026-12-20T14:03:07Z, or a duration before now such as 90m")
	case err != nil:
		return subtree.Moment{}, err
	case at.Sub(now) > maxClockSkew:
		return subtree.Moment{}, errors.New("the time is in the future: check its time zone, " +
			"and this machine's clock")
	case isClockTime(text) && at.Day() != now.In(at.Location()).Day() && now.Sub(at) > maxOvernight:
		return subtree.Moment{}, fmt.Errorf("the time is later than now, %s: check its time zone, "+
			"or add yesterday's date", now.Format("15:04:05 MST"))
	}
	return subtree.Moment{Time: at}, nil
}

// isClockTime reports whether a valid time starts with the hour, and so has no date.
func isClockTime(text string) bool {
	hour, _, _ := strings.Cut(text, ":")
	return len(hour) <= len("14")
}

// describeMoment shows how a time was understood, because its date and zone may be implicit.
func describeMoment(m subtree.Moment, revision int64) string {
	if m.Time.IsZero() {
		return fmt.Sprint("revision ", revision)
	}
	return fmt.Sprintf("revision %d (%s, %v ago)", revision, m.Time.Local().Format(time.RFC3339),
		max(time.Since(m.Time), 0).Round(time.Second))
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

// checkOrder rejects two moments of the same kind in the wrong order.
func checkOrder(firstName string, first momentFlag, lastName string, last momentFlag) error {
	if (last.Revision != 0 && last.Revision < first.Revision) ||
		(!last.Time.IsZero() && last.Time.Before(first.Time)) {
		return usage.Errorf("%s %s is later than %s %s: swap them, or add dates", firstName,
			first.text, lastName, last.text)
	}
	return nil
}

// readAtFlags are --rev and --at.
type readAtFlags struct {
	revision int64
	at       momentFlag
}

func (f *readAtFlags) add(flags *pflag.FlagSet) {
	flags.Int64Var(&f.revision, "rev", 0, "`revision` to read at (0: the current revision)")
	flags.Var(&f.at, "at", "read the keys as they were at this `moment`")
}

func (f *readAtFlags) moment() (subtree.Moment, error) {
	switch {
	case f.revision < 0:
		return subtree.Moment{}, usage.Errorf("invalid --rev %d: must not be negative", f.revision)
	case f.at.IsZero():
		return subtree.Moment{Revision: f.revision}, nil
	case f.revision != 0:
		return subtree.Moment{}, usage.Errorf("--rev and --at are mutually exclusive: specify " +
			"only one of them")
	}
	return f.at.Moment, nil
}
