package cmdutil

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// AddReviveAccessFlag defines --revive-revoked-access on cmd.
func AddReviveAccessFlag(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, "revive-revoked-access", false, "restore the backup's users, roles "+
		"and authentication state instead of keeping the latest ones")
}

// RestoreTime returns the time that --at selects, which is zero without that flag. revision is the
// value of --rev.
func RestoreTime(revision uint64, at string) (t time.Time, err error) {
	switch {
	case revision != 0 && at != "":
		return t, usage.Errorf("restore: --rev and --at are mutually exclusive: specify " +
			"only one of them")
	case at == "":
		return t, nil
	}
	if t, err = moment.ParseTimestamp(at, time.Now()); err != nil {
		return t, usage.Errorf("restore: --at %q: %w", at, err)
	}
	return t, nil
}
