package keycmd

import (
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const momentHelp = `

A moment is a revision, a time such as 14:03 or 2026-12-20T14:03:07Z, or a duration before now such
as 90m or 2d. A time without a zone is local, and one without a date is today, or yesterday if that
is at most 12 hours ago. The member reads compacted history from its archive.`

// checkOrder rejects two moments of the same kind in the wrong order.
func checkOrder(firstName string, first moment.Flag, lastName string, last moment.Flag) error {
	if (last.Revision != 0 && last.Revision < first.Revision) ||
		(!last.Time.IsZero() && last.Time.Before(first.Time)) {
		return usage.Errorf("%s %s is later than %s %s: swap them, or add dates", firstName,
			first.Text, lastName, last.Text)
	}
	return nil
}

// readAtFlags are --rev and --at.
type readAtFlags struct {
	revision int64
	at       moment.Flag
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
