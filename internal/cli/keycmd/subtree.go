package keycmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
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
--atomic rejects it instead. A key that another client changes in the meantime is never
overwritten: the command stops, and you can run it again to apply the remaining changes.`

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
		newSubtreeCopyCommand(true))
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
	case errors.Is(err, subtree.ErrQuota):
		return fmt.Errorf("%w; delete keys, or raise the limit with kvorum quota update", err)
	case errors.Is(err, subtree.ErrTooLarge):
		return fmt.Errorf("%w; process longer prefixes one at a time", err)
	}
	return err
}

type subtreeExportCommand struct {
	connect       clientflags.Flags
	format, file  string
	revision      int64
	includeLeased bool
}

func newSubtreeExportCommand() *cobra.Command {
	c := &subtreeExportCommand{}
	cmd := &cobra.Command{
		Use:   "export PREFIX",
		Short: "Write the keys under a prefix as JSON or YAML",
		Long: `Write the keys under a prefix as JSON or YAML. All keys are read at one revision, so the export is
consistent. Keys are sorted and relative to the prefix. Text stays readable, and binary keys and
values are written as base64. An empty PREFIX selects all keys.

Keys with a lease, such as locks, are omitted, because an import would make them permanent.`,
		Example: `  kvorum subtree export /app/
  kvorum subtree export /app/ --file app.yaml
  kvorum subtree export /app/ --rev 1200 -o yaml`,
		Args: cmdutil.ExactArgs("PREFIX"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	flags := cmd.Flags()
	flags.StringVarP(&c.format, "output", "o", "",
		"file `format`: json or yaml (default: by the extension of --file, otherwise json)")
	flags.StringVar(&c.file, "file", "", "write to this `file` instead of standard output")
	flags.Int64Var(&c.revision, "rev", 0, "export the keys as of this `revision`")
	flags.BoolVar(&c.includeLeased, "include-leased", false, "also export keys that have a lease")
	return cmd
}

func (c *subtreeExportCommand) run(cmd *cobra.Command, args []string) error {
	write := subtree.File.WriteJSON
	extension := strings.ToLower(filepath.Ext(c.file))
	switch format := strings.ToLower(c.format); {
	case format == "yaml", format == "yml",
		format == "" && (extension == ".yaml" || extension == ".yml"):
		write = subtree.File.WriteYAML
	case format != "json" && format != "":
		return usage.Errorf("invalid --output %q: expected json or yaml", c.format)
	}
	if c.revision < 0 {
		return usage.Errorf("invalid --rev %d: must not be negative", c.revision)
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer kv.conn.Close()
	exported, err := kv.source(cmd.Context()).
		Export(cmd.Context(), args[0], c.revision, c.includeLeased)
	kv.progress.End()
	if err != nil {
		return explainSubtreeError(err)
	}
	var text bytes.Buffer
	if err := write(exported.File, &text); err != nil {
		return err
	}
	if c.file == "" || c.file == "-" {
		_, err = text.WriteTo(cmd.OutOrStdout())
	} else {
		err = disk.WriteOutput(c.file, text.Bytes(), 0o600) // values may be secrets
	}
	if err != nil {
		return fmt.Errorf("failed to write the export: %w", err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Exported %s at revision %d.\n",
		textutil.Pluralize(len(exported.Entries), "key"), exported.Revision)
	if exported.Leased > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "Omitted %s with a lease; see --include-leased.\n",
			textutil.Pluralize(exported.Leased, "key"))
	} else if len(exported.Entries) == 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: no key has the prefix %q\n", args[0])
	}
	return nil
}

func newSubtreeImportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Write the keys in a JSON or YAML file",
		Long: `Write the keys in FILE, or in standard input if FILE is "-". The file is an export, the output
of "etcdctl get -w json", or a plain mapping from keys to values, as JSON or YAML in UTF-8 or
UTF-16 with a byte order mark. Keys that already have the same value are not written. An updated key
keeps its lease.` +
			subtreeAtomicityHelp,
		Example: `  kvorum subtree import app.yaml --dry-run
  kvorum subtree import app.yaml --prefix /app/staging/ --prune`,
		Args: cmdutil.ExactArgs("FILE"),
	}
	change := addSubtreeChangeFlags(cmd)
	prefix := cmd.Flags().String("prefix", "",
		"import under this `prefix` instead of the one in the file")
	prune := cmd.Flags().Bool("prune", false,
		"delete keys under the prefix that are not in the file and have no lease")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, err := procgroup.Interruptible(cmd.Context(), func() (subtree.File, error) {
			return readSubtreeFile(cmd.InOrStdin(), args[0], change.limits.RequestBytes)
		})
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("prefix") {
			if err := file.SetPrefix(*prefix); err != nil {
				return explainSubtreeError(err)
			}
		}
		if *prune {
			change.pruned = &file.Prefix
		}
		return change.run(cmd, "", func(s subtree.Source) (*subtree.Plan, error) {
			return s.PlanImport(cmd.Context(), file, *prune)
		})
	}
	return cmd
}

func readSubtreeFile(in io.Reader, name string, maxValueBytes int) (file subtree.File, err error) {
	if name == "-" {
		name = "standard input"
	} else {
		f, err := os.Open(name)
		if err != nil {
			return file, err
		}
		defer f.Close()
		in = f
	}
	stream := &io.LimitedReader{R: in, N: maxSubtreeFileBytes + 1}
	in = stream
	if f, ok := stream.R.(*os.File); ok {
		info, err := f.Stat()
		if start, seekErr := f.Seek(0, io.SeekCurrent); err == nil && seekErr == nil &&
			info.Mode().IsRegular() && info.Size() > start {
			in, stream.N = io.NewSectionReader(f, start, info.Size()-start), stream.N-info.Size()
		}
	}
	if stream.N > 0 {
		file, err = subtree.ReadFile(in, max(maxValueBytes, minValueLimitBytes))
	}
	switch {
	case stream.N <= 0:
		return file, fmt.Errorf("%s is larger than %s; split it into several files", name,
			terminal.Size(maxSubtreeFileBytes))
	case err != nil:
		return file, fmt.Errorf("%s: %w", name, err)
	}
	return file, nil
}

func newSubtreeCopyCommand(rename bool) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy FROM TO",
		Short: "Copy the keys under a prefix to another prefix",
		Long: `Copy the keys under the prefix FROM, as of one revision, to the prefix TO. A copy has the lease of
its source, so both expire together.

With authentication enabled, only a user who may write all keys of a lease can renew it. If the
holder of a lease might not be allowed to write TO, the keys of that lease are omitted unless you
pass --keep-leases.` + subtreeAtomicityHelp,
		Example: `  kvorum subtree copy /app/staging/ /app/production/ --dry-run
  kvorum subtree copy /app/staging/ /app/production/ --overwrite --atomic`,
		Args: cmdutil.ExactArgs("FROM", "TO"),
	}
	if rename {
		cmd.Use, cmd.Short = "rename FROM TO", "Move the keys under a prefix to another prefix"
		cmd.Long = `Move the keys under the prefix FROM to the prefix TO. Each key is deleted and created in the same
transaction, so it is never lost or duplicated. It keeps its lease, but its history and creation
revision start again.

With authentication enabled, only a user who may write all keys of a lease can renew it. If the
holder of a lease might not be allowed to write TO, the rename requires --keep-leases.` + subtreeAtomicityHelp
		cmd.Example = `  kvorum subtree rename /teams/ops/ /teams/platform/ --dry-run`
	}
	change := addSubtreeChangeFlags(cmd)
	o := subtree.CopyOptions{Rename: rename}
	cmd.Flags().BoolVar(&o.Overwrite, "overwrite", false,
		"replace keys under TO that have a different value")
	cmd.Flags().BoolVar(&o.KeepLeases, "keep-leases", false,
		"include keys with a lease even if its holder might not be allowed to write TO")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.From, o.To = args[0], args[1]
		var vacated string
		if rename {
			vacated = o.From
		}
		return change.run(cmd, vacated, func(s subtree.Source) (*subtree.Plan, error) {
			return s.PlanCopy(cmd.Context(), o)
		})
	}
	return cmd
}
