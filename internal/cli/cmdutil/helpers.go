package cmdutil

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Number formats n in decimal.
func Number(n uint64) string { return strconv.FormatUint(n, 10) }

// NewParentCommand returns a command that only groups subcommands, and prints its help when run.
func NewParentCommand(use, short, long, example string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Example: example,
		Args: SuggestCommands,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(subs...)
	return cmd
}

// ByteProgress returns a callback that shows on p how many bytes have been processed.
func ByteProgress(p *terminal.Progress, what string) func(done, all int64) {
	return func(done, all int64) {
		p.Show("%s of %s %s", terminal.Size(done), terminal.Size(all), what)
	}
}

// Confirm prompts for the confirmation of a step that gives up data, unless yes is set. Without a
// terminal, it prints the warning and returns a usage error.
func Confirm(cmd *cobra.Command, yes bool, warning string) error {
	if yes {
		return nil
	}
	err := terminal.Confirm(cmd.Context(), cmd.InOrStdin(), cmd.ErrOrStderr(), warning)
	switch {
	case errors.Is(err, terminal.ErrNoTerminal):
		return usage.Errorf("nothing was changed, because %w: pass --yes", err)
	case err != nil:
		return fmt.Errorf("%w; nothing was changed", err)
	}
	return nil
}

// FormatTime formats t in a form that --at accepts.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// PrefixHint suggests --prefix if key ends in "*" or "/", which indicates that a range was
// intended.
func PrefixHint(key []byte) string {
	begin := bytes.TrimRight(key, "*")
	if len(begin) == len(key) && !bytes.HasSuffix(key, []byte("/")) {
		return ""
	}
	return "; to select all keys with this prefix, use " + terminal.Quote(begin) + " --prefix"
}
