package datadir

import (
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// fitsWithoutToken reports whether the log continues a directory whose identity lacks the log's
// token. That has one of three reasons:
//
//   - An older release has dropped the token after a rollback. It leaves tokenCopyFile alone.
//   - Both were restored from a backup without tokens, and the log was unpacked over its ownerFile.
//     The log then has not been opened since it got its first token.
//   - A copy was the first to start under a release with tokens. The log has the copy's writes.
func (p *Pair) fitsWithoutToken(fs vfs.FS) (bool, error) {
	wasDropped, err := hasTokenCopy(fs, p.path, p.owner.Token)
	if err != nil || wasDropped {
		return wasDropped, err
	}
	boot, err := readBoot(fs, p.logPath)
	return boot != 0 && boot <= p.owner.UnpairedBoot, err
}

// readBoot returns the boot number of a log, which grows whenever the log is opened. It returns 0
// for a missing or corrupt log.
func readBoot(fs vfs.FS, logPath string) (boot uint64, _ error) {
	err := raftlog.Inspect(fs, logPath, func(r raftlog.Record) error {
		boot = max(boot, r.Boot)
		return nil
	})
	switch {
	case diskerr.IsTemporary(err):
		return 0, err
	case err != nil:
		return 0, nil //nolint:nilerr // whatever opens the log reports that
	}
	return boot, nil
}

// tokenCopyFile is next to the identity file. Its leading dot makes every release ignore it.
const tokenCopyFile = ".log-token"

// writeTokenCopy durably records the tokens that the log may have. It must precede writeOwner.
func (d *Dir) writeTokenCopy(tokens ...string) error {
	text := strings.Join(tokens, " ") + "\n"
	return disk.Replace(d.fs, d.join(tokenCopyFile), strings.NewReader(text))
}

// hasTokenCopy reports whether writeTokenCopy has last recorded token in the directory at path.
func hasTokenCopy(fs vfs.FS, path, token string) (bool, error) {
	d := locate(fs, path)
	if d.layoutErr != nil {
		return false, d.layoutErr
	}
	f, err := fs.Open(d.join(tokenCopyFile))
	if diskerr.IsAbsent(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxIdentityBytes))
	return slices.Contains(strings.Fields(string(text)), token), err
}
