package osfile

import (
	"os"
	"path/filepath"
)

// Resolve returns the absolute form of a path. An empty path stays empty.
//
// A process can be unable to reach its working directory from the root, for example after it has
// dropped its privileges. Only the relative path works then, so Resolve returns it unchanged.
func Resolve(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	dir, err := os.Getwd()
	if err == nil {
		// The system resolves ".." from the real directory, not from a link that leads to it.
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return path
	}
	if filepath.VolumeName(path) != "" || os.IsPathSeparator(path[0]) {
		// On Windows, such a path depends on the working directory, but does not start there.
		if absolute, err := filepath.Abs(path); err == nil {
			return absolute
		}
		return path
	}
	return filepath.Join(dir, path)
}
