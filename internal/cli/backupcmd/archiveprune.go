package backupcmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
)

// pruneResult is the output of archive prune -o json.
type pruneResult struct {
	Objects   int       `json:"objects"`
	SizeBytes int64     `json:"size_bytes"`
	AllFrom   time.Time `json:"all_from,omitzero"`
	DryRun    bool      `json:"dry_run"`
}

func newArchivePruneCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "prune URL",
		Short: "Delete old data from an archive",
		Long: `Apply a retention policy to an archive: keep every point in time for --all-days, one snapshot per
day for --daily-days, and one snapshot per week for --weekly-days. Delete everything else. The
complete history is kept back to the last base snapshot before the --all-days period.

Members prune automatically, and record their retention in the archive. A period that you omit is
the longest one recorded there.`,
		Example: "  kvorum archive prune /mnt/backup/kvorum --dry-run\n" +
			"  kvorum archive prune /mnt/backup/kvorum --all-days 2 --daily-days 14",
	}
	readRetention := addRetentionFlags(cmd)
	dry := cmd.Flags().Bool("dry-run", false, "report what would be deleted, without deleting it")
	return withArchive(cmd, func(store archive.Store, output terminal.OutputFlag) error {
		// A job may prune a volume that no member has used yet, and that has other files.
		if _, err := loadCatalog(cmd, store); errors.Is(err, errNotArchive) {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %v\n", err)
		} else if err != nil {
			return fmt.Errorf("archive prune: %w", err)
		}
		keep, err := readRetention(store)
		if err != nil {
			return fmt.Errorf("archive prune: %w", err)
		}
		done, err := archive.Prune(cmd.Context(), store, keep, time.Now(), *dry)
		if err != nil {
			return fmt.Errorf("archive prune: %w", err)
		}
		if output.JSON() {
			return terminal.PrintJSON(cmd.OutOrStdout(), pruneResult{
				done.Objects, done.SizeBytes, done.From.Time, *dry,
			})
		}
		verb := "removed"
		if *dry {
			verb = "would remove"
		}
		kept := "the archive has no current base snapshot"
		if done.From.Index != 0 {
			kept = fmt.Sprintf("every point in time since %s can be restored",
				cmdutil.FormatTime(done.From.Time))
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s %s, %s; %s\n", verb,
			textutil.Pluralize(done.Objects, "object"), terminal.Size(done.SizeBytes), kept)
		return nil
	})
}

// maxRetentionDays keeps a period from overflowing a time.Duration.
const maxRetentionDays = 36500

// addRetentionFlags adds a flag for each period, and returns a function that reads them.
func addRetentionFlags(cmd *cobra.Command) func(archive.Store) (archive.Retention, error) {
	f := cmd.Flags()
	const suffix = " is kept (default: the members')"
	all := f.Uint("all-days", 0, "number of days for which every point in time"+suffix)
	daily := f.Uint("daily-days", 0, "number of days for which one snapshot per day"+suffix)
	weekly := f.Uint("weekly-days", 0, "number of days for which one snapshot per week"+suffix)
	override := func(keep archive.Retention) archive.Retention {
		period := func(flag string, days uint, otherwise time.Duration) time.Duration {
			if !f.Changed(flag) {
				return otherwise
			}
			return time.Duration(min(days, maxRetentionDays)) * 24 * time.Hour
		}
		return archive.Retention{
			All:    period("all-days", *all, keep.All),
			Daily:  period("daily-days", *daily, keep.Daily),
			Weekly: period("weekly-days", *weekly, keep.Weekly),
		}
	}
	return func(store archive.Store) (archive.Retention, error) {
		keep := override(archive.DefaultRetention)
		if f.Changed("all-days") && f.Changed("daily-days") && f.Changed("weekly-days") {
			return keep, nil
		}
		published, err := archive.PublishedRetention(cmd.Context(), store)
		switch {
		case err != nil:
			return keep, usage.Errorf("%w: %s", err, passAllPeriods)
		case published != nil:
			return override(*published), nil
		}
		// The members may keep more than the default, which therefore must not delete anything.
		const dry = true
		expired, err := archive.Prune(cmd.Context(), store, keep, time.Now(), dry)
		if err == nil && expired.Objects > 0 {
			err = usage.Errorf("no member has recorded its retention in %s: %s", store,
				passAllPeriods)
		}
		return keep, err
	}
}

const passAllPeriods = "pass --all-days, --daily-days and --weekly-days"
