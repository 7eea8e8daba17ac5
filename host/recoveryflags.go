package host

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/raft/backupflags"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/replica/archive"
)

// addRecoveryFlags defines the recovery flags that every application has.
func (c *Config) addRecoveryFlags(fs *flag.FlagSet) {
	fs.BoolVar(&c.ForceNewCluster, "force-new-cluster", c.ForceNewCluster,
		"UNSAFE: after a permanent loss of quorum, make this member the only member of a new group")
	fs.StringVar(&c.RestoreSnapshot, "restore-snapshot", c.RestoreSnapshot,
		"bootstrap a new group from this `file` of \"kvorum snapshot save\"; use on one member, "+
			"with an empty data directory")
}

// archiveFlags holds the values of the flags that AddArchiveFlags defines.
type archiveFlags struct {
	open              func(location, keyFile string, create bool) (archive.Store, error)
	location, restore string
	keyFile           secret.Value
	// days holds the retention flags that were given: all, daily and weekly.
	days [3]*time.Duration
}

// maxRetentionDays caps the retention flags. It is effectively forever.
const maxRetentionDays = 36500

// AddArchiveFlags defines command-line flags for continuous backup and point-in-time recovery:
// --archive, --archive-key, --archive-all-days, --archive-daily-days and --archive-weekly-days as
// in "kvorum serve", and --restore-archive and --restore-to. Open applies them to Archive,
// RestoreArchive and RestorePoint.
//
// open opens a backup location. Pass Open of package replica/archive/place to support S3 and
// encryption. With nil, only directories are supported, and the program links no S3 client.
func (c *Config) AddArchiveFlags(
	fs *flag.FlagSet, open func(location, keyFile string, create bool) (archive.Store, error),
) {
	f := &archiveFlags{open: open}
	c.archiveFlags = f
	forms := "a directory or s3://BUCKET/PREFIX"
	if open == nil {
		f.open, forms = openDirectoryArchive, "a directory"
	} else {
		fs.Var(&f.keyFile, "archive-key",
			"key `file` from age-keygen with which the archive is encrypted")
	}
	fs.Func("archive",
		"`location` of the continuous backup: "+forms+"; use the same value on all members",
		locationFlag(&f.location))
	for i, tier := range []struct{ name, keeps string }{
		{"archive-all-days", "every point in time (default 7)"},
		{"archive-daily-days", "one snapshot per day (default 31)"},
		{"archive-weekly-days", "one snapshot per week (default 366)"},
	} {
		fs.Func(tier.name, "number of `days` for which the archive keeps "+tier.keeps,
			func(text string) error {
				days, err := strconv.ParseUint(text, 10, 64)
				if err != nil {
					return errors.New("expected a number of days, such as 7")
				}
				f.days[i] = new(time.Duration(min(days, maxRetentionDays)) * 24 * time.Hour)
				return nil
			})
	}
	fs.StringVar(&f.restore, "restore-archive", "", "bootstrap a new group from the archive at "+
		"this `location`; use on one member, with an empty data directory")
	fs.Func("restore-to", "with --restore-archive, the `point` to restore: a time such as "+
		"2026-12-20T14:03:07Z, or an index (default: the latest state)",
		func(text string) (err error) {
			c.RestorePoint, err = parsePoint(text)
			return err
		})
}

// locationFlag returns the parser of --archive or --witness.
func locationFlag(into *string) func(string) error {
	return func(text string) error {
		*into = text
		return backupflags.CheckLocation(text)
	}
}

func parsePoint(text string) (archive.Point, error) {
	if index, err := strconv.ParseUint(text, 10, 64); err == nil && index > 0 {
		return archive.Point{Index: Index(index)}, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil && !t.IsZero() {
		return archive.Point{Time: t}, nil
	}
	return archive.Point{}, errors.New(
		"expected an index, or a time with a zone such as 2026-12-20T14:03:07Z")
}

// openDirectoryArchive rejects a location that would silently become a local directory although it
// names something else, such as s3://bucket, host:/export or ~/backup.
func openDirectoryArchive(location, _ string, create bool) (archive.Store, error) {
	if strings.ContainsAny(location[len(filepath.VolumeName(location)):], ":$") ||
		strings.HasPrefix(location, "~") {
		return nil, errors.New("this program supports only directories: specify a full path " +
			"without a colon or a variable (for S3, pass place.Open to Config.AddArchiveFlags)")
	}
	return archive.OpenDirectory(location, create)
}

// applyArchiveFlags opens the locations that the flags name. A member that is already restored
// does not read --restore-archive, so that location need not exist.
func (c *Config) applyArchiveFlags(restored bool) (err error) {
	f := c.archiveFlags
	if f == nil {
		return nil
	}
	keyFile, keyErr := f.keyFile.Get()
	if keyErr != nil && f.location != "" {
		keyErr = fmt.Errorf("--archive-key %w: specify the key file, or omit the flag", keyErr)
		if !restored { // a group may need the vote of a member that has data
			return keyErr
		}
		c.Logger.Warn("this member writes no backup", "error", keyErr)
	}
	if keyFile != "" && f.location == "" && f.restore == "" {
		return errors.New("--archive-key requires --archive: set it to the backup location")
	}
	if f.restore != "" {
		if c.RestoreArchive, err = f.open(f.restore, keyFile, restored); err != nil {
			return fmt.Errorf("--restore-archive: %w", err)
		}
	}
	hasRetention := f.days != [3]*time.Duration{}
	if f.location == "" && !hasRetention {
		return nil
	}
	cfg := *cmp.Or(c.Archive, &archive.Config{})
	if f.location != "" {
		if cfg.Store, err = f.open(f.location, keyFile, true); err != nil {
			return fmt.Errorf("--archive: %w", err)
		}
		if keyErr != nil {
			cfg.Store = backupflags.Disabled(cfg.Store, keyErr)
		}
		if data, err := filepath.Abs(filepath.Join(c.DataDir, c.ID)); err == nil {
			if rest, err := filepath.Rel(data, cfg.Store.String()); err == nil &&
				filepath.IsLocal(rest) {
				return fmt.Errorf("--archive %s is inside the data directory and would be lost "+
					"with it: choose a location on another disk", f.location)
			}
		}
	}
	if cfg.Store == nil {
		return errors.New("the retention flags require --archive: set it to the backup location")
	}
	keep := *cmp.Or(cfg.Retention, &archive.DefaultRetention)
	for i, field := range []*time.Duration{&keep.All, &keep.Daily, &keep.Weekly} {
		*field = *cmp.Or(f.days[i], field)
	}
	cfg.Retention, c.Archive = &keep, &cfg
	return nil
}
