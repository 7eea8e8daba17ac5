package moment

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// The standard library's parser is not used for time zones: it reads "GMT+2" and unknown
// abbreviations as UTC, and picks one of two meanings when daylight saving time changes.

// ErrTimeFormat is returned by ParseTimestamp for a text that does not look like a time.
var ErrTimeFormat = errors.New("expected a time such as 2026-12-20T14:03:07Z, " +
	"2026-12-20T15:03:07+01:00 or, in this machine's time zone, 14:03:07")

var (
	// timestampForm captures the weekday, the date, the time of day and the zone.
	timestampForm = textutil.Regexp(`^(?:([A-Z][a-z]{2}) )?(?:(\d{4}-\d\d-\d\d)(?:[Tt ]|$))?` +
		`(?:(\d\d?:\d\d(?::\d\d(?:[.,]\d{1,9})?)?) ?([A-Za-z+-].*)?)?$`)
	// compactForm is ISO 8601's basic format, as in the names of archive objects.
	compactForm = textutil.Regexp(`^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)([.,Z+-].*)?$`)
	// dateCommandForm is the default output of date(1): Sun Dec 20 14:03:07 UTC 2026.
	dateCommandForm = textutil.Regexp(`^(\w{3}) (\w{3} \d\d?) ([\d:]+ \S+) (\d{4})$`)
	// unixForm is seconds since the epoch, as date(1) accepts them.
	unixForm = textutil.Regexp(`^@(\d{1,10})(?:\.(\d{1,9}))?$`)
	// offsetForm captures sign, hours, minutes and the abbreviation that Go appends.
	offsetForm = textutil.Regexp(
		`^(?:UTC|GMT)?([+-])(?:(\d\d?)|(\d\d):?([0-5]\d)|(\d):([0-5]\d))(?: ([A-Z]{3,5}))?$`)
)

// maxOffset is the largest UTC offset of any time zone.
const maxOffset = 14 * time.Hour

// ParseTimestamp parses a time that a user typed or pasted. A time without a zone is in the
// location of now, and a time without a date is its most recent occurrence. Anything that
// does not identify exactly one instant is an error.
func ParseTimestamp(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	if m := unixForm().FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64)
		nanos, _ := strconv.ParseInt((m[2] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanos), nil
	}
	m := timestampForm().FindStringSubmatch(normalizeTimestamp(text))
	if m == nil || (m[2] == "" && (m[1] != "" || m[3] == "")) {
		return time.Time{}, ErrTimeFormat
	}
	weekday, date, clock := m[1], m[2], cmp.Or(m[3], "00:00")
	if strings.Count(clock, ":") == 1 {
		clock += ":00"
	}
	zone, err := parseZone(m[4], now.Location())
	if err != nil {
		return time.Time{}, err
	}
	// wall holds the date and the time of day as written. Its location, UTC, has no meaning.
	wall, err := time.Parse(time.DateTime,
		cmp.Or(date, now.In(zone.location).Format(time.DateOnly))+" "+clock)
	if err != nil || wall.Year() < 1970 {
		return time.Time{}, ErrTimeFormat
	}
	if weekday != "" && weekday != wall.Format("Mon") {
		return time.Time{}, fmt.Errorf("%s is a %s: correct the date or the weekday", date,
			wall.Weekday())
	}
	if date == "" && zone.isFuture(wall, now) {
		wall = wall.AddDate(0, 0, -1)
	}
	return zone.resolve(wall)
}

// normalizeTimestamp rewrites the other supported formats to timestampForm.
func normalizeTimestamp(text string) string {
	if m := dateCommandForm().FindStringSubmatch(text); m != nil {
		if day, err := time.Parse("Jan 2 2006", m[2]+" "+m[4]); err == nil {
			return m[1] + " " + day.Format(time.DateOnly) + " " + m[3]
		}
	}
	return compactForm().ReplaceAllString(text, "$1-$2-$3 $4:$5:$6$7")
}

// timeZone is the zone of a timestamp.
type timeZone struct {
	location *time.Location
	// abbreviation, if not empty, must be the one that location uses at the given time.
	abbreviation string
}

func parseZone(text string, local *time.Location) (timeZone, error) {
	if slices.Contains([]string{"Z", "UTC", "GMT"}, strings.ToUpper(text)) {
		return timeZone{location: time.UTC}, nil
	}
	if m := offsetForm().FindStringSubmatch(text); m != nil {
		offset, _ := time.ParseDuration(m[1] + m[2] + m[3] + m[5] + "h" + "0" + m[4] + m[6] + "m")
		if offset.Abs() > maxOffset || (offset != 0 && (m[7] == "UTC" || m[7] == "GMT")) {
			return timeZone{}, errZone(text)
		}
		return timeZone{location: time.FixedZone(text, int(offset.Seconds()))}, nil
	}
	if strings.Contains(text, "/") {
		location, err := time.LoadLocation(text)
		if err != nil {
			return timeZone{}, errZone(text)
		}
		return timeZone{location: location}, nil
	}
	// Go falls back to UTC without an error if it cannot load the zone that TZ names.
	if tz := strings.TrimPrefix(os.Getenv("TZ"), ":"); local == time.Local &&
		local.String() == "UTC" && !slices.Contains([]string{"", "UTC", "UTC0", "Etc/UTC"}, tz) {
		return timeZone{}, fmt.Errorf("cannot load this machine's time zone (TZ=%s): add a UTC "+
			"offset such as +01:00 or Z", tz)
	}
	return timeZone{location: local, abbreviation: text}, nil
}

func errZone(text string) error {
	return fmt.Errorf("time zone %q is unknown or ambiguous: use a UTC offset such as +01:00 or Z",
		text)
}

// instants returns the instants, earliest first, at which the zone's clocks show wall. When
// daylight saving time starts there can be none, and when it ends there can be two.
func (z timeZone) instants(wall time.Time) (out []time.Time) {
	for _, days := range []int{-1, 0, 1} {
		_, offset := wall.AddDate(0, 0, days).In(z.location).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(z.location)
		if _, actual := t.Zone(); actual == offset && !slices.ContainsFunc(out, t.Equal) {
			out = append(out, t)
		}
	}
	return out
}

// isFuture reports whether the zone's clocks have not shown wall yet.
func (z timeZone) isFuture(wall, now time.Time) bool {
	if all := z.instants(wall); len(all) > 0 {
		return all[0].After(now)
	}
	return false // resolve rejects it
}

// resolve returns the only instant at which the zone's clocks show wall.
func (z timeZone) resolve(wall time.Time) (time.Time, error) {
	all := z.instants(wall)
	if len(all) == 0 {
		return time.Time{}, fmt.Errorf("%s does not exist in this time zone, because the clocks "+
			"moved forward: add a UTC offset such as +01:00 or Z", wall.Format(time.DateTime))
	}
	all = slices.DeleteFunc(all, func(t time.Time) bool {
		name, _ := t.Zone()
		return z.abbreviation != "" && name != z.abbreviation
	})
	switch len(all) {
	case 0:
		return time.Time{}, errZone(z.abbreviation)
	case 1:
		return all[0], nil
	}
	return time.Time{}, fmt.Errorf("the time occurs twice, because the clocks moved back: use %s "+
		"or %s", all[0].Format(time.RFC3339Nano), all[1].Format(time.RFC3339Nano))
}
