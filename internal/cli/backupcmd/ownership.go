package backupcmd

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// ownershipNotice returns a hook for a command that creates the data directory dir. If the
// directory ends up owned by root, the hook prints how to transfer it to the user that runs the
// member. Call ownershipNotice before the directory is created.
func ownershipNotice(dir string) func(*cobra.Command, []string) {
	top := topmostMissing(dir)
	return func(cmd *cobra.Command, _ []string) {
		if os.Geteuid() == 0 && OwnedByRoot(dir) {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: the data directory is owned by root; if the "+
				"member runs as another user, run: chown -R USER: %s\n", textutil.ShellWord(top))
		}
	}
}

// topmostMissing returns the first directory that is created along with dir, or dir itself.
func topmostMissing(dir string) string {
	dir = filepath.Clean(dir)
	for parent := filepath.Dir(dir); parent != dir; parent = filepath.Dir(dir) {
		if _, err := os.Stat(parent); !os.IsNotExist(err) {
			break
		}
		dir = parent
	}
	return dir
}
