//go:build unix

package datadir

import (
	"io/fs"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// chownToDirOwner transfers the files that root created in a directory to the directory's owner,
// who is expected to run the member. It never follows symbolic links out of the directory. Errors
// are ignored: at startup, the member reports any file that it cannot open.
func chownToDirOwner(files vfs.FS, path string) {
	chownLike(files, path, path, lockFile, logDir, stateDir, unfinishedDir, ClustersDir)
}

// chownLike transfers the named trees in the directory path to the owner of the file like.
func chownLike(files vfs.FS, like, path string, names ...string) {
	if os.Geteuid() != 0 || vfs.Root(files) != vfs.Default {
		return
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return
	}
	defer root.Close()
	info, err := os.Stat(like)
	if err != nil {
		return
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 {
		return
	}
	for _, ours := range names {
		_ = fs.WalkDir(root.FS(), ours, func(name string, _ fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			return root.Lchown(name, int(owner.Uid), int(owner.Gid))
		})
	}
}
