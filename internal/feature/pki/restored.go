package pki

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Settings are the settings of a member that decide whether a backup's revocations take effect.
type Settings struct {
	// SharedFile is --shared-crl-file.
	SharedFile string
	Ports      []Port
}

// CheckRestored returns an error if the first start after a restore would admit
// certificates that the backup revokes. Applying the lists on this member alone would not do: only
// --shared-crl-file passes them on to the members that join, and to later backups.
func (s Settings) CheckRestored(fs vfs.FS, dir string) error {
	id, err := datadir.ReadIdentity(fs, dir)
	if s.SharedFile != "" || err != nil { // member.Open reports an unusable directory
		return nil
	}
	// The first start sets the disk ID. An upgrade must not stop a member that is in service.
	if id.Disk != "" {
		return nil
	}
	lists, err := restore.Revocations(fs, dir)
	if err != nil {
		return fmt.Errorf("failed to read the revocation lists of the restored backup: %w", err)
	}
	if !s.ignoresRevocations(lists) {
		return nil
	}
	return usage.Errorf("the restored backup revokes certificates that this member would admit: "+
		"copy %s out of the data directory, and set --shared-crl-file to the copy on all members; "+
		"to admit the certificates, delete the file", restore.RevocationsPath(fs, dir))
}

// CheckSnapshot is like CheckRestored, for --initial-snapshot.
func (s Settings) CheckSnapshot(lists [][]byte) error {
	if !s.ignoresRevocations(lists) {
		return nil
	}
	return errors.New("the snapshot revokes certificates that this member would admit: set " +
		`--shared-crl-file, or restore it with "kvorum snapshot restore"`)
}

// ignoresRevocations reports whether a port would admit a certificate that a backup's lists revoke.
func (s Settings) ignoresRevocations(lists [][]byte) bool {
	ignores := func(t Port) bool { return !t.ReadsPipe && t.Options.Ignores(lists) }
	return len(lists) > 0 && s.SharedFile == "" && slices.ContainsFunc(s.Ports, ignores)
}
