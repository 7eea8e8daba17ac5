package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/witness"
)

// importResult is the output of snapshot restore -o json.
type importResult struct {
	DataDir         string `json:"data_dir"`
	Name            string `json:"name"`
	ClusterID       string `json:"cluster_id"`
	MemberID        string `json:"member_id"`
	Revision        int64  `json:"revision"`
	CompactRevision int64  `json:"compact_revision"`
	Revisions       int64  `json:"total_revision"`
	Leases          int64  `json:"total_lease"`
	Users           int64  `json:"total_user"`
	Roles           int64  `json:"total_role"`

	Plan *restoreplan.Plan `json:"plan"`
}

func newSnapshotRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a data directory from an etcd or Kvorum snapshot",
		Long: `Create the data directory for a member of a new cluster from a snapshot file. FILE is the output of
"etcdctl snapshot save" or "kvorum snapshot save" or, with --skip-hash-check, the member/snap/db
file of a stopped etcd. If FILE is a directory from "kvorum snapshot save --all DIR", the logical
clusters are restored too.

Keys, leases, users and roles are restored. The membership and alarms of the old cluster are not.
Later users and roles are kept if --archive, or data that was set aside, has a record of them.

The data directory must be empty or not exist; "kvorum set-aside" prepares one that has data. It
becomes usable only when the restore is complete and synced to disk.
If the restore fails or is interrupted, run it again.
The plan is printed first; --dry-run stops there, and needs space for the database in $TMPDIR.

For a cluster of several members, run the command once per member, with the same FILE,
--initial-cluster and --initial-cluster-token, and with that member's --name. Then start each
member by passing the same flags to "kvorum serve".

The revision increases by at least 1000000000, and the history is compacted, so that fencing tokens
never go backward and watching clients read their keys again. To keep the snapshot's revisions and
history, for example because no write followed it, pass --bump-revision 0.

If the new cluster replaces the old one, pass --fence, so that old members can no longer use the
witness that the snapshot names, or the archive in --archive. For a test, pass --rehearsal instead.`,
		Example: `  kvorum snapshot restore backup.db --data-dir /var/lib/kvorum/data
  kvorum snapshot restore backup.db --name a --data-dir /var/lib/kvorum/data --initial-cluster-token moved \
    --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380`,
		Args: cmdutil.ExactArgs("FILE"),
	}
	run := new(RestoreRun)
	run.AddFlags(cmd)
	loadMember, skipHash := addNewMemberFlags(cmd), snapshotfile.AddSkipHash(cmd.Flags())
	readBump, readFence := addBumpFlags(cmd.Flags()), addFenceFlags(cmd, run)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		revisions, err := readBump()
		if err != nil {
			return err
		}
		flags, cfg, err := loadMember()
		if err != nil {
			return err
		}
		defer run.Begin(cmd, flags, cfg)()
		if run.Job.Fencing, err = readFence(); err != nil {
			return err
		}
		if err := importSnapshot(run, args[0], *skipHash, revisions); err != nil {
			return fmt.Errorf("snapshot restore: %w", err)
		}
		return nil
	}
	return cmd
}

// addFenceFlags returns a function that reads what an import fences, which may be nil.
func addFenceFlags(cmd *cobra.Command, run *RestoreRun) func() (*restore.Fencing, error) {
	fence := cmd.Flags().Bool("fence", false,
		"permanently keep the old cluster from using its witness and its --archive")
	location := cmd.Flags().String("archive", "", "with --fence, the archive of the old cluster")
	flagcheck.MarkPath(cmd.Flags(), "archive")
	open := addArchiveKeyFlag(cmd)
	return func() (f *restore.Fencing, err error) {
		switch {
		case *fence && run.Rehearsal:
			return nil, usage.Errorf(
				"snapshot restore: --fence and --rehearsal are mutually exclusive")
		case !*fence && *location != "":
			return nil, usage.Errorf("snapshot restore: --archive requires --fence")
		case !*fence:
			return nil, nil
		}
		f = &restore.Fencing{
			Provider: witness.Provider{}, WitnessPath: run.Cfg.Witness,
			AllowUnfenced: run.AllowUnfenced,
		}
		if *location != "" {
			f.Archive, err = open(*location)
		}
		return f, err
	}
}

// addBumpFlags adds the revision flags of etcdutl snapshot restore, and returns a function that
// reads them. etcdutl requires both flags; here each implies the other.
func addBumpFlags(flags *pflag.FlagSet) func() (restore.Revisions, error) {
	bump := flags.Int64("bump-revision", 0, "increase the revision by exactly this amount; 0 "+
		"keeps the history, and issues later revisions again (default: a safe amount)")
	compact := flags.Bool("mark-compacted", true,
		"compact all revisions before the bumped one; false implies --bump-revision 0")
	return func() (restore.Revisions, error) {
		r := restore.Revisions{Exact: flags.Changed("bump-revision") || !*compact, Bump: *bump}
		switch {
		case *bump < 0 || *bump >= restore.MaxRevision:
			return r, usage.Errorf("snapshot restore: --bump-revision %d is out of range: use a "+
				"positive number such as %d", *bump, restoreplan.RevisionBump)
		case r.Exact && flags.Changed("mark-compacted") && *compact != (*bump > 0):
			return r, usage.Errorf("snapshot restore: --bump-revision %d contradicts "+
				"--mark-compacted=%t: omit one of them", *bump, *compact)
		}
		return r, nil
	}
}

func importSnapshot(
	run *RestoreRun, path string, skipHash bool, revisions restore.Revisions,
) error {
	if err := snapshotfile.CheckInput(path); err != nil {
		return err
	}
	file := &migration.SnapshotFile{
		FS: vfs.Default, Path: path, SkipHash: skipHash, Show: run.Bar.Show,
	}
	isSet := snapshotfile.IsSet(path)
	if isSet {
		file.Path = snapshotfile.RootFile(path)
	}
	// Without a backup, no data is expected, and a script may then bootstrap a cluster.
	if info, err := os.Stat(file.Path); errors.Is(err, os.ErrNotExist) {
		return err
	} else if err == nil && info.IsDir() {
		return fmt.Errorf("%s is a directory without root.db: specify a file or, for an "+
			"archive, run \"kvorum restore\"", path)
	}
	extent, err := file.Describe(run.Cmd.Context())
	if errors.Is(err, etcdsnap.ErrNotSnapshot) {
		return err
	}
	target, err := member.RestoreTarget(run.Cfg)
	if err = cmp.Or(err, run.Clusters(isSet).CheckTarget()); err != nil {
		return err
	}
	job, root := run.Job, run.Job.Plan.Stores[0]
	if len(target.Members) == 1 {
		// Nothing may record an earlier restore of this file. The clock exceeds its revisions, but
		// members that are restored separately would not agree on the time.
		revisions.AtLeast = restoreplan.ClockRevision(time.Now())
	}
	job.Source, job.Revisions = file, revisions
	if f := job.Fencing; f != nil && f.Archive != nil {
		job.Later = append(job.Later, &restore.Archive{
			Store: f.Archive, Target: target,
			Point: archive.Point{Label: uint64(max(extent.Revision, 1))},
		})
	}
	job.Review = func(l *restore.Loaded) error {
		if run.repeatsRevisions(l) {
			return usage.Errorf("data that was set aside on this machine has reached revision %d, "+
				"so clients would see revisions twice: "+
				"restore every member with --bump-revision %d", l.Reached, l.SafeBump())
		}
		job.Plan.Losses = []string{"Writes after the snapshot do not come back."}
		if root.NextRevision == root.Revision {
			job.Plan.Losses = append(job.Plan.Losses, "Their revisions are issued again, so "+
				"watches can miss changes, and fencing tokens can go backward.")
		}
		lastWrite, err := reviewImportFence(run, l, target)
		if err != nil {
			return err
		}
		if err := run.Clusters(isSet).FromSnapshots(run.Cmd.Context(), l, path); err != nil {
			return err
		}
		return run.approveFence(target, l.Cluster, lastWrite)
	}
	if err := run.Create(target); err != nil {
		return err
	}
	id, has := target.Identity(), file.Contents
	out := importResult{
		DataDir: target.DataDir, Name: id.Name, ClusterID: memberops.ID(id.Cluster),
		MemberID: id.Member.String(), Revision: root.NextRevision, CompactRevision: file.Compacted,
		Revisions: has.Changes, Leases: has.Leases, Users: has.Users, Roles: has.Roles,
		Plan: job.Plan,
	}
	if root.NextRevision > root.Revision {
		out.CompactRevision = out.Revision
	}
	return run.report(out, fmt.Sprintf(
		"restored %s, %s, %s and %s into %s: revision %d, compacted at %d\n",
		textutil.Pluralize(out.Revisions, "revision"), textutil.Pluralize(out.Leases, "lease"),
		textutil.Pluralize(out.Users, "user"), textutil.Pluralize(out.Roles, "role"), out.DataDir,
		out.Revision, out.CompactRevision))
}

// reviewImportFence completes the fencing, if there is one, and checks that it hits the snapshot's
// cluster. It returns the end of the archive.
func reviewImportFence(
	run *RestoreRun, l *restore.Loaded, target restore.Member,
) (lastWrite time.Time, _ error) {
	f, plan := run.Job.Fencing, run.Job.Plan
	if f == nil {
		return lastWrite, nil
	}
	if f.By = group.MemberID(target.Identity().Cluster); len(f.Witnesses) > 0 {
		f.WitnessPath = cmp.Or(f.WitnessPath, f.Witnesses[0].Setting.Location)
	} else {
		plan.Warn("the snapshot names no witness, so none is fenced. If the old cluster had one, " +
			"keep its members down")
	}
	if f.Archive == nil {
		return lastWrite, nil
	}
	catalog, err := f.LoadArchive(run.Cmd.Context(), plan)
	if catalog == nil {
		return lastWrite, err
	}
	isOwn := func(h *archive.History) bool { return h.Group == fmt.Sprintf("%x", l.Cluster) }
	switch {
	case len(catalog.Histories) == 0 && !f.AllowUnfenced:
		return lastWrite, usage.Errorf("%s holds no backup to fence: mount it or, if it is lost, "+
			"omit --archive", f.Archive)
	case len(catalog.Histories) == 0:
		plan.Warn("%s holds no backup to fence", f.Archive)
	case l.Cluster == 0:
		plan.Warn("the snapshot has no cluster ID: check that %s is its archive", f.Archive)
	case !slices.ContainsFunc(catalog.Histories, isOwn):
		return lastWrite, usage.Errorf("%s has no backup of the snapshot's cluster %x: "+
			"correct --archive", f.Archive, l.Cluster)
	}
	newest, _ := catalog.Newest()
	if int64(newest.Label) > l.Revision {
		plan.Warn("the archive has newer data, up to revision %d: "+
			"\"kvorum restore\" brings it back", newest.Label)
	}
	return newest.Time, nil
}
