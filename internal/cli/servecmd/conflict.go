package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type conflictCommand struct {
	giveUpFlags
	connect clientflags.Flags
	keep    string
	yes     bool
}

// NewConflictCommand returns "kvorum conflict".
func NewConflictCommand() *cobra.Command {
	c := &conflictCommand{}
	cmd := &cobra.Command{
		Use:   "conflict",
		Short: "Show members with conflicting histories, and choose a side",
		Long: `Show which data each side of a history conflict has, and the steps that keep either side.

To choose a side that has a leader, stop each member of the other side, and run this command on its
machine with --keep and --data-dir. That moves the member's files into a subdirectory, and deletes
nothing. A side without a leader needs "kvorum recover" first.

Both forms cover the root and all logical clusters. Only the stores that conflict are moved.
--keep also applies to a member that a recovery has left behind, and during a CORRUPT alarm.

Without --keep, the exit status is 1 if there is a conflict, or else 4 if a member is unchecked. An
application built on package host logs its conflicts: stop each member of the side that you give up,
move its data directory away, remove it from the group, and let it join again.`,
		Example: `  kvorum conflict --endpoints 10.0.0.1:2379
  kvorum conflict --endpoints 10.0.0.1:2379 --keep node1 --data-dir /var/lib/kvorum/data`,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args:        cmdutil.ExactArgs(),
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.add(cmd)
	f := cmd.Flags()
	f.StringVar(&c.keep, "keep", "", "name of a member whose data the cluster keeps")
	f.StringVar(&c.dataDir, "data-dir", "", "data directory of the stopped member that gives way")
	flagcheck.MarkPath(f, "data-dir")
	f.BoolVar(&c.yes, "yes", false, "skip the confirmation prompt; required without a terminal")
	return cmd
}

// conflictResult is the output of conflict -o json.
type conflictResult struct {
	Sides []memberops.Side `json:"sides"`
	// Unchecked lists the members whose history is unknown.
	Unchecked []string `json:"unchecked"`
	SetAside  string   `json:"previous_data,omitempty"`
	// Clusters lists the logical clusters that have a conflict.
	Clusters []clusterConflict `json:"clusters,omitempty"`
	Plan     *restoreplan.Plan `json:"plan,omitempty"`

	displaced []string // the members at whose address another member responds
}

func (c *conflictCommand) run(cmd *cobra.Command, _ []string) error {
	if (c.keep == "") != (c.dataDir == "") {
		return usage.Errorf("conflict: --keep and --data-dir must be used together, on the " +
			"machine of a stopped member whose data is given up")
	}
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	list, err := conn.MemberList(ctx, false)
	if err != nil {
		return fmt.Errorf("conflict: %w", err)
	}
	open := memberops.Open(c.connect.ClientOf)
	members, silent := open.Extend(ctx, list.Members, c.connect.List())
	rows := open.Statuses(ctx, members)
	result := conflictResult{Sides: append([]memberops.Side{}, memberops.Sides(rows)...)}
	result.findUnchecked(rows)
	result.Unchecked = append(result.Unchecked, silent...)
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		out = io.Discard
	}
	if c.keep == "" {
		var failed error
		if result.Clusters, failed = c.findClusterConflicts(cmd.Context(), conn); failed != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: logical clusters not checked: %v\n", failed)
			if status.Code(failed) != codes.PermissionDenied { // any user may check the root
				result.Unchecked = append(result.Unchecked, "logical clusters")
			}
		}
	}
	switch {
	case c.keep != "":
		if err := c.setAside(cmd, conn, out, &result, list.Members); err != nil {
			return cmdutil.HintedError{Err: fmt.Errorf("conflict: %w", err)}
		}
	case len(result.Sides) > 1 || len(result.Clusters) > 0:
		err = cmdutil.ReportedError{}
		result.print(out)
	case len(result.Sides) == 0 || len(result.Unchecked) > 0:
		err = cmdutil.ReportedError{Cause: usage.ErrUnavailable}
		result.print(out)
	default:
		result.print(out)
	}
	if c.output.JSON() {
		return cmp.Or(terminal.PrintJSON(cmd.OutOrStdout(), result), err)
	}
	return err
}

func sideOf(sides []memberops.Side, name string) *memberops.Side {
	for i := range sides {
		if slices.Contains(sides[i].Members, name) {
			return &sides[i]
		}
	}
	return nil
}

// findUnchecked lists each name once, although the member lists of two clusters may have it.
func (r *conflictResult) findUnchecked(rows []memberops.Status) {
	r.Unchecked = []string{}
	for _, row := range rows {
		name := memberops.Name(row.Name)
		if sideOf(r.Sides, name) == nil && (row.Name == "" || !slices.Contains(r.Unchecked, name)) {
			r.Unchecked = append(r.Unchecked, name)
		}
		if row.Displaced {
			r.displaced = append(r.displaced, name)
		}
	}
}

func (r *conflictResult) printUnchecked(out io.Writer) {
	var silent, displaced []string
	for _, name := range r.Unchecked {
		if slices.Contains(r.displaced, name) {
			displaced = append(displaced, name)
		} else {
			silent = append(silent, name)
		}
	}
	if len(silent) > 0 {
		fmt.Fprintf(out, "\nNot checked, because they do not respond, are still starting or run "+
			"etcd: %s\n", strings.Join(silent, ", "))
	}
	if len(displaced) > 0 {
		fmt.Fprintf(out, "\nNot checked, because they respond with another member ID: %s\n"+
			"They may be in another cluster, as after a partial restore: run \"kvorum status\".\n",
			strings.Join(displaced, ", "))
	}
}

func (r *conflictResult) print(out io.Writer) {
	var t terminal.Table
	t.Add("MEMBERS", "LEADER", "KEYS", "REVISION", "LAST ENTRY", "TERM", "HISTORY")
	for _, s := range r.Sides {
		keys, revision := "unknown", "unknown"
		if s.Endpoint != "" {
			keys, revision = strconv.Itoa(s.Keys), strconv.FormatInt(s.Revision, 10)
		}
		t.Add(strings.Join(s.Members, ","), cmp.Or(s.Leader, "none"), keys, revision,
			cmdutil.Number(s.Index), cmdutil.Number(s.Term), cmp.Or(s.ID, "-"))
	}
	t.Print(out)
	r.printUnchecked(out)
	for _, cluster := range r.Clusters {
		cluster.print(out)
	}
	if len(r.Sides) < 2 {
		among := ""
		if len(r.Unchecked) > 0 {
			among = " among the others"
		}
		if len(r.Clusters) == 0 {
			fmt.Fprintf(out, "\nNo conflict was found%s.\n", among)
		}
		return
	}
	conflict := history.Conflict{Local: r.Sides[0].History, Remote: r.Sides[1].History}
	fmt.Fprintf(out, "\nThe histories conflict: %s. Nothing has been overwritten.\n",
		conflict.Cause())
	for i, s := range r.Sides {
		var others []string
		for _, other := range slices.Concat(r.Sides[:i], r.Sides[i+1:]) {
			others = append(others, other.Members...)
		}
		name := cmp.Or(s.Leader, s.Members[0])
		fmt.Fprintf(out, "\nTo keep the data of %s:\n", strings.Join(s.Members, ", "))
		fmt.Fprintf(out, "  - Stop %s.\n", strings.Join(others, ", "))
		if s.Leader == "" {
			fmt.Fprintf(out, "  - Unless it gains a quorum when its other members start, stop %s "+
				"too, run\n    \"kvorum recover --from %s\" with its flags, --all and --fence, "+
				"and start it.\n", name, textutil.ShellWord(name))
		}
		fmt.Fprintf(out, "  - On %s, run:\n    kvorum conflict --endpoints %s --keep %s "+
			"--data-dir DIR\n", strings.Join(others, ", "), cmp.Or(s.Endpoint, "ENDPOINT"),
			textutil.ShellWord(name))
	}
}

// setAside moves away the files of a stopped member, so that it can rejoin the side that is kept.
func (c *conflictCommand) setAside(
	cmd *cobra.Command, conn *client.Client, out io.Writer, r *conflictResult, members []*pb.Member,
) error {
	side := sideOf(r.Sides, c.keep)
	switch {
	case side == nil:
		return usage.Errorf("member %s did not respond, or is not in the cluster at --endpoints: "+
			"start it, and pass its client URL", c.keep)
	case side.Leader == "":
		return fmt.Errorf("the side of member %s has no leader, so nothing can rejoin it: start "+
			"its other members, or stop it and run \"kvorum recover --from %[1]s\" with its flags",
			c.keep)
	}
	if kept, _ := datadir.ListKept(vfs.Default, c.dataDir, ""); len(kept) > 0 &&
		!datadir.Started(vfs.Default, c.dataDir) {
		return usage.Errorf("the data in %s has already been moved to %s: let the member rejoin",
			c.dataDir, kept[len(kept)-1].Paths[0])
	}
	if err := checkClustersStopped(c.dataDir); err != nil {
		return err
	}
	dir, err := inspect.OpenStopped(c.dataDir)
	if err != nil {
		return err
	}
	unlock := sync.OnceValue(dir.Close)
	defer unlock()
	if dir.IsHost() {
		return usage.Errorf("%s belongs to an application built on package host: see --help",
			c.dataDir)
	}
	if err := dir.CheckRead(); err != nil { // the history is in the directory of the Raft log
		return usage.Errorf("%w", err)
	}
	r.Plan = c.planRoot(dir.Identity, side, members, c.hasDiverged(cmd.Context(), conn))
	copies, err := c.planClusters(cmd.Context(), conn, r.Plan)
	if err != nil {
		return err
	}
	if len(r.Plan.Losses) == 0 {
		return usage.Errorf("%s is on the side of member %s, and has no conflict with it: check "+
			"--data-dir and --keep", c.dataDir, c.keep)
	}
	if err := c.loadConfig(); err != nil {
		return err
	}
	if err := c.survey(cmd.Context(), r.Plan, copies); err != nil {
		return err
	}
	if c.dryRun {
		r.Plan.Print(out)
		return nil
	}
	r.Plan.Print(cmd.ErrOrStderr())
	if err := cmdutil.Confirm(cmd, c.yes, "The files are moved, not deleted."); err != nil {
		return err
	}
	for _, e := range copies {
		former, err := logical.SetAside(vfs.Default, e.Dir)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "Moved the data of logical cluster %s to %s.\n", e.Name, former)
	}
	if r.Plan.Stores[0].Action == restoreplan.Keep {
		fmt.Fprintln(out, "Start the member as usual.")
		return nil
	}
	if err := unlock(); err != nil {
		return err
	}
	return c.setRootAside(out, r, dir.Identity, members)
}

// hasDiverged reports whether there is a CORRUPT alarm. Members then differ although their
// histories do not. The operator decides which is wrong, because the alarm may name another.
func (c *conflictCommand) hasDiverged(ctx context.Context, conn *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
	defer cancel()
	resp, _ := conn.Alarm(ctx, new(pb.AlarmRequest)) // without proof, the data stays in place
	return slices.ContainsFunc(resp.GetAlarms(), func(a *pb.AlarmMember) bool {
		return a.Alarm == pb.AlarmType_CORRUPT
	})
}

// planRoot decides whether the stopped machine gives up its copy of the root.
func (c *conflictCommand) planRoot(
	id datadir.Identity, side *memberops.Side, members []*pb.Member, diverged bool,
) *restoreplan.Plan {
	p := new(restoreplan.Plan)
	own, err := historyfile.ReadStopped(vfs.Default, id.LogPath(vfs.Default, c.dataDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		p.Warn("the history of %s is unreadable: %v", c.dataDir, err)
	}
	// A recovery leaves even those members behind whose entries it has kept.
	listed := slices.ContainsFunc(members, func(m *pb.Member) bool {
		return m.ID == uint64(id.Member)
	})
	if listed && !diverged && own.ID() != 0 && side.History.Contains(own) {
		p.Add(restoreplan.RootName, restoreplan.Keep, "")
	} else {
		c.giveUp(p, restoreplan.RootName, c.dataDir, side)
	}
	return p
}

// giveUp plans to replace the copy in dir with the data of a side.
func (c *conflictCommand) giveUp(p *restoreplan.Plan, name, dir string, side *memberops.Side) {
	s := p.Add(name, restoreplan.Restore, "")
	s.Source, s.Revision, s.NextRevision = "member "+c.keep, side.Revision, side.Revision
	restore.GiveUp(p, s, vfs.Default, dir)
}

// setRootAside moves the files of the root's member, and prints how to start it again.
func (c *conflictCommand) setRootAside(
	out io.Writer, r *conflictResult, id datadir.Identity, members []*pb.Member,
) (err error) {
	side := sideOf(r.Sides, c.keep)
	if err := datadir.MarkUnconfirmed(vfs.Default, c.dataDir); err != nil {
		return err
	}
	name := datadir.ConflictPrefix + time.Now().UTC().Format("20060102T150405Z")
	if r.SetAside, err = datadir.Keep(vfs.Default, c.dataDir, id.LogDir, name); err != nil {
		return err
	}
	fmt.Fprintf(out, "Moved the data of member %s to %s. It is never deleted automatically.\n\n",
		id.Name, r.SetAside)
	i := slices.IndexFunc(members, func(m *pb.Member) bool { return m.Name == id.Name })
	if i < 0 {
		fmt.Fprintf(out, "Start the member with --join %s.\n", side.Endpoint)
		return nil
	}
	fmt.Fprintf(out, "If the cluster runs with --autopilot, start the member as usual. Otherwise "+
		"run this, which prints how to start it:\n  kvorum member replace --endpoints %s %s %s\n",
		side.Endpoint, textutil.ShellWord(id.Name), strings.Join(members[i].PeerURLs, ","))
	return nil
}
