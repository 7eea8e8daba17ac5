package toolcmd

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// NewInspectCommand returns "kvorum inspect" and its subcommands.
func NewInspectCommand() *cobra.Command {
	c := &inspectCommand{}
	cmd := &cobra.Command{
		Use:   "inspect DIRECTORY",
		Short: "Check the data directory of a stopped member",
		Long: `Read a member's entire data directory, verify its integrity, and report the member's identity and
the contents of its Raft log and database. Corruption is reported with file and offset, and results
in exit status 1.

The member must be stopped, and cannot start while the command is running. The directory is not
modified.

The command also reads an etcd data directory that has not been migrated yet, and reports its
members, revision, keys and log. For an application built on package host, DIRECTORY is the member's
subdirectory of --raft_data_dir.`,
		Example: `  kvorum inspect /var/lib/kvorum/data
  kvorum inspect /var/lib/kvorum/data -o json
  kvorum inspect log /var/lib/kvorum/data --from 1000`,
		Annotations: cmdutil.Traits(cmdutil.PathArgument),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE:        cmdutil.Interruptible(c.run),
	}
	c.output.Add(cmd)
	cmd.Flags().StringVar(&c.walDir, "wal-dir", "",
		"the member's --wal-dir, for etcd or if the Raft log has been moved")
	flagcheck.MarkPath(cmd.Flags(), "wal-dir")
	cmd.AddCommand(newInspectLogCommand(), newInspectStateCommand())
	return cmd
}

type inspectCommand struct {
	output terminal.OutputFlag
	walDir string
}

func (c *inspectCommand) run(cmd *cobra.Command, args []string) error {
	if inspect.IsEtcdDir(args[0]) {
		report, err := inspect.CheckEtcd(args[0], c.walDir)
		if err != nil {
			return usage.Errorf("%w", err)
		}
		return c.print(cmd.OutOrStdout(), report, report.Damage)
	}
	if updir.Endpoints(args[0]) != nil {
		return usage.Errorf("%s holds a whole \"kvorum up\" cluster: specify the data directory "+
			"of one "+
			"member, such as %s", args[0], filepath.Join(args[0], "node1"))
	}
	dir, err := inspect.OpenStopped(args[0])
	if err != nil {
		return err
	}
	defer dir.Close()
	_ = dir.FindLog(c.walDir) // the report has the error
	report := inspect.Check(dir)
	return c.print(cmd.OutOrStdout(), report, report.Damage)
}

// print prints report, and returns an error if corruption was found.
func (c *inspectCommand) print(
	out io.Writer, report interface{ Print(io.Writer) }, damage []string,
) error {
	if !c.output.JSON() {
		report.Print(out)
	} else if err := terminal.PrintJSON(out, report); err != nil {
		return err
	}
	if len(damage) > 0 {
		return cmdutil.ReportedError{}
	}
	return nil
}

func newInspectLogCommand() *cobra.Command {
	c := &inspectLogCommand{}
	cmd := &cobra.Command{
		Use:   "log DIRECTORY",
		Short: "List the records of a member's Raft log",
		Long: `List the entries in the Raft log of a stopped member, with the requests they contain. Entries that
were superseded by later ones are included, because they are still in the files. Values and password
data are not shown. With -o json, each record is one line.`,
		Example: `  kvorum inspect log /var/lib/kvorum/data
  kvorum inspect log /var/lib/kvorum/data --from 1000 --to 1010 -o json
  kvorum inspect log /var/lib/kvorum/data --all`,
		Annotations: cmdutil.Traits(cmdutil.PathArgument),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE:        cmdutil.Interruptible(c.run),
	}
	c.output.Add(cmd)
	cmd.Flags().Uint64Var(&c.from, "from", 0, "index of the first entry to list")
	cmd.Flags().Uint64Var(&c.to, "to", 0,
		"index of the last entry to list (0: to the end of the log)")
	cmd.Flags().BoolVar(&c.all, "all", false, "also list records that are not entries")
	return cmd
}

type inspectLogCommand struct {
	output   terminal.OutputFlag
	from, to uint64
	all      bool
}

func (c *inspectLogCommand) run(cmd *cobra.Command, args []string) error {
	dir, err := inspect.OpenStopped(args[0])
	if err != nil {
		return err
	}
	defer dir.Close()
	out := cmd.OutOrStdout()
	if !c.output.JSON() {
		fmt.Fprintf(out, "%12s  %6s  %10s  %9s  %s\n", "INDEX", "TERM", "OFFSET", "BYTES", "WHAT")
	}
	file := ""
	_, err = dir.Log(func(r raftlog.Record) error {
		if !c.wanted(r) {
			return nil
		}
		line, err := dir.LineOf(r)
		if err != nil {
			return fmt.Errorf("%s at offset %d: %w", r.Segment, r.Offset, err)
		}
		if c.output.JSON() {
			return terminal.PrintJSON(out, line)
		}
		if file != r.Segment {
			file = r.Segment
			fmt.Fprintln(out, file)
		}
		_, err = fmt.Fprintf(out, "%12d  %6d  %10d  %9d  %s\n", r.Index, r.Term, r.Offset, r.Bytes,
			line.What())
		return err
	})
	return err
}

func (c *inspectLogCommand) wanted(r raftlog.Record) bool {
	if r.Type != "entry" {
		return c.all
	}
	return r.Index >= c.from && (c.to == 0 || r.Index <= c.to)
}

func newInspectStateCommand() *cobra.Command {
	c := &inspectStateCommand{}
	cmd := &cobra.Command{
		Use:   "state DIRECTORY",
		Short: "List the key revisions and leases in a member's database",
		Long: `List every key revision in the database of a stopped member in ascending order, followed by the
leases. Values are shown only by size. Compacted revisions that have not been physically deleted
yet are included. With -o json, each item is one line.`,
		Example: `  kvorum inspect state /var/lib/kvorum/data
  kvorum inspect state /var/lib/kvorum/data --prefix config/ -o json`,
		Annotations: cmdutil.Traits(cmdutil.PathArgument),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE:        cmdutil.Interruptible(c.run),
	}
	c.output.Add(cmd)
	cmd.Flags().StringVar(&c.prefix, "prefix", "",
		"list only keys with this prefix, and omit leases")
	flagcheck.AllowEmpty(cmd.Flags(), "prefix")
	return cmd
}

type inspectStateCommand struct {
	output terminal.OutputFlag
	prefix string
}

func (c *inspectStateCommand) run(cmd *cobra.Command, args []string) error {
	dir, err := inspect.OpenStopped(args[0])
	if err != nil {
		return err
	}
	defer dir.Close()
	if dir.IsHost() {
		return dir.PrintHostKeys(cmd.OutOrStdout(), c.prefix, c.output.JSON())
	}
	state, err := dir.State()
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if !c.output.JSON() {
		fmt.Fprintf(out, "%12s  %9s  %9s  %s\n", "REVISION", "VERSION", "BYTES", "KEY")
	}
	err = state.Changes(func(change mvcc.Change) error {
		if !strings.HasPrefix(string(change.KV.Key), c.prefix) {
			return nil
		}
		return c.show(out, change)
	})
	if c.prefix == "" && err == nil {
		err = state.EachLease(func(l lease.Lease) error { return c.showLease(out, l) })
	}
	return errors.Join(err, state.Close())
}

func (c *inspectStateCommand) show(out io.Writer, change mvcc.Change) error {
	kv := change.KV
	if c.output.JSON() {
		return terminal.PrintJSON(out, inspect.ChangeLine(change))
	}
	what := terminal.Quote(kv.Key)
	switch {
	case change.Tombstone:
		what += "  deleted"
	case kv.Lease != 0:
		what += "  lease " + memberops.ID(uint64(kv.Lease))
	}
	_, err := fmt.Fprintf(out, "%12d  %9d  %9d  %s\n", change.Main, kv.Version, len(kv.Value), what)
	return err
}

func (c *inspectStateCommand) showLease(out io.Writer, l lease.Lease) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, inspect.StateLine{Lease: memberops.ID(uint64(l.ID)),
			TTL: l.TTL})
	}
	_, err := fmt.Fprintf(out, "lease %s, TTL %d s\n", memberops.ID(uint64(l.ID)), l.TTL)
	return err
}
