package kvtext

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// LeaseID formats a lease ID in hexadecimal, the form that all commands print and accept.
func LeaseID(id int64) string { return strconv.FormatUint(uint64(id), 16) }

// ParseLease parses a hexadecimal lease ID. A number that overflows as hexadecimal is parsed as
// decimal, the form used in etcd's JSON.
func ParseLease(text string) (int64, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(text, "0x"), 16, 64)
	if errors.Is(err, strconv.ErrRange) {
		id, err = strconv.ParseUint(text, 10, 63)
	}
	if err != nil || id == 0 {
		return 0,
			usage.Errorf("invalid lease ID %q: expected a nonzero hexadecimal number, "+
				"such as 7587862094606155", text)
	}
	return int64(id), nil
}

// RoundingHint returns a remedy for a lease that was not found, if text is a decimal ID, which may
// have been rounded as a JSON number. Otherwise it returns "".
func RoundingHint(text string) string {
	if _, err := strconv.ParseUint(text, 16, 64); !errors.Is(err, strconv.ErrRange) {
		return ""
	}
	return "; JavaScript and jq 1.6 round a decimal ID, so use the JSON field lease_id"
}

// ParseTTL parses a number of seconds, such as 60, or a duration, such as 10m.
func ParseTTL(text string) (seconds int64, err error) {
	if seconds, err = strconv.ParseInt(text, 10, 64); err != nil {
		var d time.Duration
		if d, err = time.ParseDuration(text); err == nil && d%time.Second != 0 {
			err = fmt.Errorf("not a whole number of seconds")
		}
		seconds = int64(d / time.Second)
	}
	if err != nil || seconds < 1 {
		return 0, usage.Errorf("invalid TTL %q: expected a positive, whole number of seconds or "+
			"a duration, such as 60 or 10m",
			text)
	}
	return seconds, nil
}
