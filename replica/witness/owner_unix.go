//go:build unix

package witness

import (
	"os"
	"path/filepath"
	"syscall"
)

// inheritOwner gives a version that root has staged to the owner of its parent. Otherwise the
// members could not read a record that a recovery has fenced. Errors are ignored, because some
// network file systems have no owners.
func inheritOwner(staged string, record *os.File) {
	if os.Geteuid() != 0 {
		return
	}
	info, err := os.Stat(filepath.Dir(staged))
	if err != nil {
		return
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
		_ = record.Chown(int(owner.Uid), int(owner.Gid))
		_ = os.Lchown(staged, int(owner.Uid), int(owner.Gid))
	}
}
