package keycmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// A subtree is held in memory. A file may be larger, because it contains base64 and escapes.
const (
	maxSubtreeBytes     = 256 << 20
	maxSubtreeFileBytes = 2 * maxSubtreeBytes
	// minValueLimitBytes is the size of the values that an import expects without
	// --max-request-bytes, because the members may have a higher limit than the default.
	minValueLimitBytes = 10 << 20
)

const subtreeAtomicityHelp = `

The change is atomic if it fits in one transaction: by default, 128 keys (64 for a rename) and
about 1.4 MiB. A larger change uses several transactions, so other clients can see it half done;
--atomic rejects it instead. Such a change first saves its plan, and prints the command that
finishes it after an interruption. A key that another client changes in the meantime is never
overwritten: the command stops. Afterward, it prints the command that undoes the change.`

// NewSubtreeCommand returns "kvorum subtree" and its subcommands.
func NewSubtreeCommand() *cobra.Command {
	return cmdutil.NewParentCommand("subtree",
		"Export, import, copy or rename the keys under a prefix",
		`Export, import, copy or rename the keys under a prefix. A prefix is matched byte by byte, so /app
also selects /apple; end it with a separator, as in /app/. These commands also work with etcd.

An export has only keys and values. For a backup, use "kvorum snapshot save".`,
		`  kvorum subtree export /app/ --file app.yaml
  kvorum subtree import app.yaml --dry-run
  kvorum subtree copy /app/staging/ /app/production/`,
		newSubtreeExportCommand(), newSubtreeImportCommand(), newSubtreeCopyCommand(false),
		newSubtreeCopyCommand(true), newSubtreeResumeCommand())
}

// explainSubtreeError adds the remedy to an error from reading or planning.
func explainSubtreeError(err error) error {
	switch {
	case errors.Is(err, subtree.ErrInvalid):
		return usage.Errorf("%w", err)
	case errors.Is(err, subtree.ErrExists):
		return fmt.Errorf("%w; pass --overwrite, with --dry-run to see the differences", err)
	case errors.Is(err, subtree.ErrLeased):
		return fmt.Errorf("%w; pass --keep-leases if the lease holders may write the destination",
			err)
	case errors.Is(err, subtree.ErrOtherCluster):
		return fmt.Errorf("%w; nothing was written: check --endpoints", err)
	case errors.Is(err, subtree.ErrTooLarge):
		return fmt.Errorf("%w; process longer prefixes one at a time", err)
	}
	return err
}
