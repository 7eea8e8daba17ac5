package datadir

import (
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/durable"
)

// An identity can lack the token of its Raft log for two reasons:
//
//   - An older release has dropped the token after a rollback. The log is the directory's own.
//   - A copy was the first to start under a release with tokens, and has changed the log.
//
// A second copy of the token, which older releases leave alone, tells the two apart.

// tokenCopyFile is next to the identity file. Its leading dot makes every release ignore it.
const tokenCopyFile = ".log-token"

// writeTokenCopy durably records the tokens that the log may have. It must precede writeOwner.
func (d *Dir) writeTokenCopy(tokens ...string) error {
	text := strings.Join(tokens, " ") + "\n"
	return durable.Replace(d.fs, d.join(tokenCopyFile), strings.NewReader(text))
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
