package keycmd

import (
	"bytes"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

type subtreeExportCommand struct {
	connect       clientflags.Flags
	file          subtreeFileFlags
	path          string
	at            readAtFlags
	includeLeased bool
}

func newSubtreeExportCommand() *cobra.Command {
	c := &subtreeExportCommand{}
	cmd := &cobra.Command{
		Use:   "export PREFIX",
		Short: "Write the keys under a prefix to a JSON, YAML or .env file",
		Long: `Write the keys under a prefix to a file. All keys are read at one revision, so the
export is consistent. Keys are sorted and relative to the prefix. An empty PREFIX selects all keys.

The formats json and yaml list the keys, and can hold any key and value. The formats nested-json and
nested-yaml have a level for each segment of a key, and env has NAME=value lines. If those cannot
represent a key, such as one with a binary value, the command fails and writes nothing.

Keys with a lease, such as locks, are omitted, because an import would make them permanent. An
export without keys fails instead of replacing the content of --file.` +
			momentHelp,
		Example: `  kvorum subtree export /app/
  kvorum subtree export /app/ --file app.yaml
  kvorum subtree export /app/ -o nested-yaml
  kvorum subtree export /app/ --at 14:03 -o yaml`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cmdutil.ExactArgs("PREFIX"),
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	flags := cmd.Flags()
	c.file.add(flags, "output", "o", "by the name of --file, otherwise json")
	flags.StringVar(&c.path, "file", "", "write to this `file` instead of standard output")
	c.at.add(flags)
	flags.BoolVar(&c.includeLeased, "include-leased", false, "also export keys that have a lease")
	return cmd
}

func (c *subtreeExportCommand) run(cmd *cobra.Command, args []string) error {
	options, err := c.file.options(c.path)
	if err != nil {
		return err
	}
	at, err := c.at.moment()
	if err != nil {
		return err
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer kv.conn.Close()
	source := kv.source(cmd.Context())
	if cmdutil.IsStdout(c.path) && terminal.Is(cmd.OutOrStdout()) {
		source.Progress = nil // it would be mixed with the keys
	}
	var exported subtree.Exported
	export := func(w io.Writer) (err error) {
		defer kv.progress.End()
		if options.OutputFormat() == subtree.JSON {
			exported, err = source.ExportJSON(cmd.Context(), w, args[0], at, c.includeLeased)
		} else {
			exported, err = source.Export(cmd.Context(), args[0], at, c.includeLeased)
			if err == nil {
				err = exported.Write(w, options)
			}
		}
		if err != nil {
			return explainSubtreeError(err)
		}
		return c.checkReplacement(exported, options)
	}
	if err := cmdutil.StreamExport(cmd.Context(), cmd.OutOrStdout(), c.path, export); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Exported %s at revision %d.\n",
		textutil.Pluralize(exported.Keys, "key"), exported.Revision)
	if exported.SizeBytes > maxSubtreeBytes {
		progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: an import is limited to %d MiB, "+
			"which these keys exceed; export longer prefixes to import them\n", maxSubtreeBytes>>20)
	}
	if exported.Leased > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "Omitted %s with a lease; see --include-leased.\n",
			textutil.Pluralize(exported.Leased, "key"))
	} else if exported.Keys == 0 {
		progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: no key has the prefix %q\n", args[0])
	}
	return nil
}

// checkReplacement rejects an export without keys that would replace the content of --file.
func (c *subtreeExportCommand) checkReplacement(
	exported subtree.Exported, options subtree.FileOptions,
) error {
	if exported.Keys > 0 {
		return nil
	}
	var text bytes.Buffer
	if err := exported.Write(&text, options); err != nil {
		return err
	}
	if !cmdutil.WouldDiscard(c.path, text.Bytes()) {
		return nil
	}
	problem := fmt.Sprintf("no key has the prefix %q", exported.Prefix)
	if exported.Leased > 0 {
		problem = fmt.Sprintf("all keys under %q have a lease (see --include-leased)",
			exported.Prefix)
	}
	return fmt.Errorf("%s, so %s was not replaced: check PREFIX and --endpoints, or delete "+
		"the file to write an empty export", problem, c.path)
}
