package servecmd

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/cli/servecmd/provision"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// runMergeConfig implements "kvorum init --merge-config BASE NEXT INSTALLED OUTPUT"; see
// config.Update. Every install.sh since release 0.6.0 runs it, so the arguments must not change.
func runMergeConfig(out, errOut io.Writer, args []string) error {
	if len(args) != 4 {
		return usage.Errorf("--merge-config requires the files BASE, NEXT, INSTALLED and OUTPUT")
	}
	var files [3][]byte
	for i := range files {
		var err error
		files[i], err = os.ReadFile(args[i])
		if err != nil {
			return err
		}
	}
	if config.IsTruncated(files[0], files[2]) {
		fmt.Fprintf(errOut, "warning: %s is truncated, so it is replaced as a whole: add this "+
			"machine's own settings again, if it had any\n", args[2])
		return os.WriteFile(args[3], files[1], 0o600)
	}
	merged, differences, err := config.Update(files[0], files[1], files[2])
	if err != nil {
		return fmt.Errorf("cannot update %s from %s: %w", args[2], args[1], err)
	}
	for _, d := range differences {
		if d.Kept {
			fmt.Fprintf(out, "  keep   %s: %s (this machine's own; the directory has: %s)\n", d.Key,
				d.Installed, d.Next)
		} else {
			fmt.Fprintf(out, "  change %s: %s -> %s\n", d.Key, d.Installed, d.Next)
		}
		if d.Conflicts {
			fmt.Fprintf(errOut, "warning: the directory's new value of %s is not applied, because "+
				"this machine has its own: to use %s, edit %s\n", d.Key, d.Next, args[2])
		}
	}
	return os.WriteFile(args[3], merged, 0o600)
}

// runCheckInstall implements "kvorum init --check-install DIR INSTALLED LISTS"; see
// provision.Installation. As with runMergeConfig, the arguments must not change.
func runCheckInstall(ctx context.Context, errOut io.Writer, args []string) error {
	if len(args) != 3 {
		return usage.Errorf("--check-install requires the paths DIR, INSTALLED and LISTS")
	}
	in := provision.Installation{Dir: args[0], Installed: args[1], StoredLists: args[2]}
	warnings, err := in.Check(ctx)
	for _, warning := range warnings {
		fmt.Fprintln(errOut, "warning:", warning)
	}
	return err
}
