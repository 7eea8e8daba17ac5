package config

import (
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/raft/backupflags"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
)

// maxDays caps the archive retention flags. It is effectively forever.
const maxDays = 36500

// addArchive configures the archive without accessing it, so that a member can start while the
// archive is unavailable.
func (s *builder) addArchive() error {
	text := s.flags.Text("archive")
	if text == "" {
		if s.flags.GivenHere("archive-key") {
			return usage.Errorf("--archive-key requires --archive: set it to the backup location")
		}
		return nil
	}
	store, err := place.Open(text, s.flags.Text("archive-key"), true)
	if err != nil {
		return usage.Errorf("--archive: %w", err)
	}
	if err := backupflags.CheckLocation(text); err != nil && !s.forCommand {
		return usage.Errorf("--archive: %w", err)
	}
	if isWithinOrTimeout(store.String(), s.Server.DataDir) {
		return usage.Errorf("--archive %s is inside the data directory and would be lost with "+
			"it: choose a location on another disk", text)
	}
	every := &s.Server.Tuning.ArchiveTryInterval
	if *every = s.flags.Duration("archive-try-interval"); *every <= 0 {
		*every = -1
	}
	days := func(flag string) time.Duration {
		return time.Duration(min(s.flags.Number(flag), maxDays)) * 24 * time.Hour
	}
	s.Server.Archive = &archive.Config{Store: store, Retention: &archive.Retention{
		All: days("archive-all-days"), Daily: days("archive-daily-days"),
		Weekly: days("archive-weekly-days"),
	}}
	return nil
}

// archiveURL returns the URL of an S3 archive for display, without any credentials in its endpoint
// parameter. It returns "" for a directory.
func archiveURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "s3" {
		return ""
	}
	query := u.Query()
	if e, err := url.Parse(query.Get("endpoint")); err == nil && e.User != nil {
		e.User = nil
		query.Set("endpoint", e.String())
		u.RawQuery = query.Encode()
	}
	return u.String()
}

// symlinkTimeout limits the time for resolving the symbolic links in a path.
const symlinkTimeout = 3 * time.Second

// isWithinOrTimeout is isWithin, but returns false after symlinkTimeout. A file system that hangs
// is not the one that holds the data directory.
func isWithinOrTimeout(location, dir string) bool {
	is := make(chan bool, 1)
	go func() { is <- isWithin(location, dir) }()
	select {
	case within := <-is:
		return within
	case <-time.After(symlinkTimeout):
		return false
	}
}

// isWithin reports whether the archive location is dir or a directory below it.
func isWithin(location, dir string) bool {
	if strings.Contains(location, "://") {
		return false
	}
	rest, err := filepath.Rel(resolvePath(dir), resolvePath(location))
	return err == nil && filepath.IsLocal(rest)
}

// resolvePath returns the absolute form of path, with symbolic links resolved in the part that
// exists.
func resolvePath(path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if above := filepath.Dir(path); above != path {
		return filepath.Join(resolvePath(above), filepath.Base(path))
	}
	return path
}
