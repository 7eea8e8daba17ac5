package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/witness"
)

type restoreCommand struct {
	RestoreRun
	member func() (*config.Config, member.Config, error)
	open   func(string) (archive.Store, error)

	from, at         string
	revision         uint64
	keep, all, fence bool
}

// restoreResult is the output of restore -o json.
type restoreResult struct {
	DataDir   string    `json:"data_dir"`
	Name      string    `json:"name"`
	ClusterID string    `json:"cluster_id"`
	MemberID  string    `json:"member_id"`
	Time      time.Time `json:"time"`
	Revision  int64     `json:"revision"`
	Now       int64     `json:"new_revision"`
	Keys      int       `json:"total_key"`
	Entries   int       `json:"replayed_entries"`
	// Others lists the last restorable point of each earlier history in the archive, newest first.
	Others []archive.Mark    `json:"others,omitempty"`
	Plan   *restoreplan.Plan `json:"plan"`
}

// NewRestoreCommand returns "kvorum restore".
func NewRestoreCommand() *cobra.Command {
	c := &restoreCommand{}
	cmd := &cobra.Command{
		Use:   "restore --from URL --data-dir DIR",
		Short: "Restore a data directory from an archive, to a point in time",
		Long: `Create the data directory for a member of a new cluster from an archive (the continuous backup that
members write with --archive). By default, the latest point in time is restored; select an earlier
one with --rev or --at. Keys and leases are restored. With --all, so is every logical cluster, with
its name, port and quota. If authentication is enabled in the latest state, that state's users and
roles are kept.

The plan is printed first. --dry-run stops there, and needs space for the root's database in
$TMPDIR.

The command only reads the archive. If the new cluster replaces the old one, pass --fence, so that
old members can no longer use the archive or the witness. For a test, pass --rehearsal instead.
--all requires one of the two, or --fence=false. If the old cluster has written to the archive in
the last minute, --fence requires a confirmation or --yes.

The data directory must be empty or not exist; "kvorum set-aside" prepares one that has data. It
becomes usable only when the restore is complete and synced to disk. Then start the member with
"kvorum serve". If the restore fails or is interrupted, run it again.

The revision increases by at least 1000000000.

For a cluster of several members, run the command once per member, with the same --rev or
--at, --initial-cluster and --initial-cluster-token, and with that member's --name.`,
		Example: `  kvorum restore --from /mnt/backup/kvorum --data-dir /var/lib/kvorum/data --all --fence
  kvorum restore --from /mnt/backup/kvorum --data-dir /var/lib/kvorum/data --at 2026-12-20T14:03:07Z
  kvorum restore --from s3://backups/kvorum --data-dir /var/lib/kvorum/data --rev 4711 --name a \
    --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return cmp.Or(rejectSnapshot(cmd, args[0]), cmdutil.ExactArgs()(cmd, args))
			}
			return cmdutil.ExactArgs()(cmd, args)
		},
		RunE: c.run,
	}
	c.AddFlags(cmd)
	c.member, c.open = addNewMemberFlags(cmd), addArchiveKeyFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&c.from, "from", "", "archive to restore from: a directory or s3://BUCKET/PREFIX")
	f.Uint64Var(&c.revision, "rev", 0, "revision to restore (0: the latest)")
	f.StringVar(&c.at, "at", "",
		"point in time to restore, such as 2026-12-20T14:03:07Z or 14:03:07")
	f.BoolVar(&c.keep, "keep-revisions", false,
		"keep the original revisions instead of increasing them")
	f.BoolVar(&c.all, "all", false, "also restore every logical cluster")
	f.BoolVar(&c.fence, "fence", false,
		"permanently keep the old cluster from using its archive and its witness")
	return cmd
}

func (c *restoreCommand) run(cmd *cobra.Command, _ []string) error {
	switch {
	case c.from == "":
		return usage.Errorf("restore: --from is required: set it to the members' --archive " +
			"location (see kvorum restore --help)")
	case c.at == "" && cmd.Flags().Changed("at"):
		return usage.Errorf("restore: --at is empty: specify a time such as " +
			"2026-12-20T14:03:07Z, or omit the flag to restore the latest point in time")
	case c.fence && (c.Rehearsal || c.keep):
		return usage.Errorf("restore: --fence is for a cluster that replaces the old one: omit " +
			"it, or omit --rehearsal and --keep-revisions")
	case c.all && !c.Rehearsal && !c.DryRun && !c.keep && !cmd.Flags().Changed("fence"):
		return usage.Errorf("restore: --all requires --fence if the new cluster replaces the old " +
			"one, --rehearsal for a test, or --fence=false for a separate cluster")
	}
	p, err := restorePoint(c.revision, c.at)
	if err != nil {
		return err
	}
	if err := rejectSnapshot(cmd, c.from); err != nil {
		return err
	}
	from, err := c.open(c.from)
	if err != nil {
		return err
	}
	flags, cfg, err := c.member()
	if err != nil {
		return err
	}
	defer c.Begin(cmd, flags, cfg)()
	err = c.restore(&restore.Archive{
		Store: from, Point: p, Progress: cmdutil.ByteProgress(c.Bar, "restored"),
	})
	if errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrNotExist) {
		err = fmt.Errorf("%w; to list all problems, run: kvorum archive verify %s", err,
			textutil.ShellWord(c.from)+keyFlag(cmd))
	}
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return nil
}

func (c *restoreCommand) restore(source *restore.Archive) (err error) {
	ctx, job := c.Cmd.Context(), c.Job
	if source.Target, err = member.RestoreTarget(c.Cfg); err != nil {
		return err
	}
	if err := c.Clusters(c.all).CheckTarget(); err != nil {
		return err
	}
	// Without a backup, no data is expected, and a script may then bootstrap a cluster.
	if empty, _ := archive.IsEmpty(ctx, source.Store); empty {
		_, notArchive := loadCatalog(c.Cmd, source.Store)
		if err := cmp.Or(notArchive, archive.CheckNewest(ctx, source.Store)); err != nil {
			return err
		}
	}
	id := source.Target.Identity()
	job.Source, job.Revisions.Exact = source, c.keep
	if c.fence {
		job.Fencing = &restore.Fencing{
			Archive: source.Store, By: group.MemberID(id.Cluster), WitnessPath: c.Cfg.Witness,
			Provider: witness.Provider{}, AllowUnfenced: c.AllowUnfenced,
		}
	}
	job.Review = func(l *restore.Loaded) error { return c.review(l, source) }
	if err := c.Create(source.Target); err != nil {
		return err
	}
	root := job.Plan.Stores[0]
	result := restoreResult{
		c.Cfg.DataDir, c.Cfg.Name, memberops.ID(id.Cluster), id.Member.String(), root.Time,
		root.Revision, root.NextRevision, root.Contents.Keys, source.Restored.Entries,
		source.Restored.Others, job.Plan,
	}
	return c.report(result, restoreSummary(c.Cfg, result, source.Point))
}

func (c *restoreCommand) review(l *restore.Loaded, source *restore.Archive) error {
	if c.repeatsRevisions(l) {
		return usage.Errorf("data that was set aside on this machine has reached revision %d, so "+
			"clients would see revisions twice: restore this member alone, with only its name in "+
			"--initial-cluster, and start the others with --join", l.Reached)
	}
	c.Job.Plan.Losses = []string{
		fmt.Sprintf("Writes after %s do not come back.", cmdutil.FormatTime(l.Time)),
	}
	if c.Job.Fencing == nil && !c.Rehearsal {
		c.Job.Plan.Losses = append(c.Job.Plan.Losses, "If this cluster replaces the old one, pass "+
			"--fence. Otherwise, old members that return can use its archive and its witness.")
	}
	if err := c.Clusters(c.all).FromArchive(c.Cmd.Context(), l, source); err != nil {
		return err
	}
	hasClusters := len(c.Job.Plan.Stores) > 1
	if c.all && hasClusters && c.revision != 0 && !source.Latest {
		c.Job.Plan.Losses = append(c.Job.Plan.Losses, fmt.Sprintf("Logical clusters also return "+
			"to the time of revision %d, and lose their writes between that revision and the "+
			"next. To keep those writes, pass --at with a time just before revision %d.",
			c.revision, c.revision+1))
	}
	return c.approveFence(source.Target, l.Cluster, source.End)
}

// restoreSummary describes the result of a restore and the next steps.
func restoreSummary(cfg member.Config, result restoreResult, p archive.Point) string {
	var b strings.Builder
	fmt.Fprintf(&b, "restored %s into %s as of %s: revision %d",
		textutil.Pluralize(result.Keys, "key"), cfg.DataDir, cmdutil.FormatTime(result.Time),
		result.Revision)
	if result.Now != result.Revision {
		fmt.Fprintf(&b, ", bumped to %d", result.Now)
	}
	fmt.Fprintf(&b, "\n")
	if len(cfg.InitialCluster) > 1 && p == (archive.Point{}) {
		fmt.Fprintf(&b, "for the other members, add --at %s\n", cmdutil.FormatTime(result.Time))
	}
	if len(result.Others) > 0 {
		fmt.Fprintf(&b, "the archive also holds earlier histories. To restore one of them "+
			"instead, use another data directory and one of:\n")
	}
	for _, m := range result.Others[:min(len(result.Others), maxListedHistories)] {
		fmt.Fprintf(&b, "  --at %s   revision %d\n", cmdutil.FormatTime(m.Time), m.Label)
	}
	return b.String()
}

// maxListedHistories limits the earlier histories that restoreSummary lists. kvorum archive list
// shows all of them.
const maxListedHistories = 5

// rejectSnapshot returns an error if path is a regular file or a directory of snapshots, which are
// restored with kvorum snapshot restore.
func rejectSnapshot(cmd *cobra.Command, path string) error {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() &&
		!snapshotfile.IsSet(path) {
		return nil //nolint:nilerr // the caller reports what else is wrong with the path
	}
	if backup, _ := snapshotfile.CheckHost(path); backup != nil {
		return usage.Errorf("restore: %s is the backup of an application built on package host: "+
			"start one member of that application with --restore-snapshot %s", path,
			textutil.ShellWord(path))
	}
	command := "kvorum snapshot restore " + textutil.ShellWord(path)
	for _, name := range newMemberFlags {
		if f := cmd.Flags().Lookup(name); f.Changed {
			command += " --" + name + " " + textutil.ShellWord(f.Value.String())
		}
	}
	if snapshotfile.IsSet(path) {
		return usage.Errorf("restore: %s holds snapshots, not an archive; run: %s", path, command)
	}
	return usage.Errorf("restore: %s is a file, not an archive; to restore a snapshot file, "+
		"run: %s", path, command)
}

// restorePoint returns the point in time that --rev and --at select.
func restorePoint(revision uint64, at string) (archive.Point, error) {
	t, err := cmdutil.RestoreTime(revision, at)
	return archive.Point{Label: revision, Time: t}, err
}
