package servecmd

import (
	"errors"
	"time"

	"github.com/prometheus/common/model"
)

const day = 24 * time.Hour

// daysOrDuration is the value of a duration flag that also accepts a number of days, such as 90d.
type daysOrDuration time.Duration

func (d *daysOrDuration) Set(text string) error {
	value, err := model.ParseDuration(text)
	if err != nil {
		return errors.New("expected a whole number and a unit, such as 365d or 12h")
	}
	*d = daysOrDuration(value)
	return nil
}

func (d *daysOrDuration) String() string { return time.Duration(*d).String() }
func (d *daysOrDuration) Type() string   { return "duration" }

// ExplainsErrors makes package cmdutil show the error from Set. Its own advice is to append "s".
func (d *daysOrDuration) ExplainsErrors() {}
