package servecmd

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// daysOrDuration is the value of a duration flag that also accepts a number of days, such as 90d.
type daysOrDuration time.Duration

func (d *daysOrDuration) Set(text string) error {
	value, err := time.ParseDuration(text)
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16) // more could overflow a time.Duration
		value = time.Duration(days) * day
	}
	if err != nil {
		return errors.New("expected a number and a unit, such as 365d or 12h")
	}
	*d = daysOrDuration(value)
	return nil
}

func (d *daysOrDuration) String() string { return time.Duration(*d).String() }
func (d *daysOrDuration) Type() string   { return "duration" }

// ExplainsErrors makes package cmdutil show the error from Set. Its own advice is to append "s".
func (d *daysOrDuration) ExplainsErrors() {}
