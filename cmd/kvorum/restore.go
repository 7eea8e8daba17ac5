package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/cli/snapshotfile"
	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
)

// restoreGC is the GOGC value during a restore. A low value limits the garbage, which for a 10 GB
// database is several hundred MB that the machine may need for other work.
const restoreGC = 50

// reduceMemoryUse lowers GOGC, trading some speed for memory, until the returned function is
// called. It does nothing if the GOGC environment variable is set.
func reduceMemoryUse() (undo func()) {
	if _, isSet := os.LookupEnv("GOGC"); isSet {
		return func() {}
	}
	percent := debug.SetGCPercent(restoreGC)
	return func() { debug.SetGCPercent(percent) }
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
	Others []archive.Mark `json:"others,omitempty"`
}

func newRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore --from URL --data-dir DIR",
		Short: "Restore a data directory to a point in time",
		Long: `Create the data directory for a member of a new cluster from an archive (the continuous backup that
members write with --archive). By default, the latest point in time is restored; select an earlier
one with --revision or --at. Keys, leases, users and roles are restored.

The data directory must be empty or not exist, and becomes usable only when the restore is complete
and synced to disk. Then start the member with "kvorum serve".

The revision is increased by at least 1000000000, so that clients that watched the old cluster,
such as Kubernetes, detect the restore and read their keys again. --keep-revisions disables this.

For a cluster of several members, run the command once per member, with the same --revision or
--at, --initial-cluster and --initial-cluster-token, and with that member's --name.`,
		Example: `  kvorum restore --from /mnt/backup/kvorum --data-dir /var/lib/kvorum/data
  kvorum restore --from /mnt/backup/kvorum --data-dir /var/lib/kvorum/data --at 2026-12-20T14:03:07Z
  kvorum restore --from s3://backups/kvorum --data-dir /var/lib/kvorum/data --revision 4711 --name a \
    --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return cmp.Or(rejectSnapshot(cmd, args[0]), suggest.Exact()(cmd, args))
			}
			return suggest.Exact()(cmd, args)
		},
	}
	var output terminal.OutputFlag
	output.Add(cmd)
	member, open := addNewMemberFlags(cmd), addArchiveKeyFlag(cmd)
	from := cmd.Flags().String("from", "", "archive to restore from: a directory or s3://BUCKET/PREFIX")
	revision := cmd.Flags().Uint64("revision", 0, "revision to restore (0: the latest)")
	at := cmd.Flags().String("at", "", "point in time to restore, such as 2026-12-20T14:03:07Z "+
		"or 14:03:07")
	keep := cmd.Flags().Bool("keep-revisions", false, "keep the original revisions instead of increasing them")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *from == "" {
			return usage.Errorf("restore: --from is required: set it to the members' --archive " +
				"location (see kvorum restore --help)")
		}
		if *at == "" && cmd.Flags().Changed("at") {
			return usage.Errorf("restore: --at is empty: specify a time such as " +
				"2026-12-20T14:03:07Z, or omit the flag to restore the latest point in time")
		}
		p, err := restorePoint(*revision, *at)
		if err != nil {
			return err
		}
		store, err := open(*from)
		if err != nil {
			return cmp.Or(rejectSnapshot(cmd, *from), err)
		}
		cfg, err := member()
		if err != nil {
			return err
		}
		cfg.Store.Fatal = func(err error) { // exits, because the caller may hold locks
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: restore: %v: check the disk that holds %s, "+
				"then run the restore again\n", err, cfg.DataDir)
			os.Exit(1)
		}
		cmd.PostRun = ownershipNotice(cfg.DataDir)
		defer reduceMemoryUse()()
		bar := terminal.NewProgress(cmd.ErrOrStderr())
		result, err := server.Restore(cmd.Context(), cfg, store, p, *keep, byteProgress(bar, "restored"))
		bar.End()
		if errors.Is(err, datadir.ErrExists) {
			return usage.Errorf("restore: %w", err)
		}
		if errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrNotExist) {
			return fmt.Errorf("restore: %w; to list all problems, run: kvorum archive verify %s",
				err,
				shellWord(*from)+keyFlag(cmd))
		}
		if errors.Is(err, archive.ErrNoSuchState) {
			if _, loadErr := loadCatalog(cmd, open, *from); loadErr != nil {
				err = loadErr
			}
		}
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		warnUnencrypted(cmd, store)
		if *keep && result.Highest > uint64(result.NewRevision) {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: the old cluster reached revision %d, "+
				"so with --keep-revisions its clients can miss changes and fencing tokens go "+
				"backward; omit the flag if this cluster replaces the old one\n", result.Highest)
		}
		if result.Warning != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %s\n", result.Warning)
		}
		for _, why := range result.Passed {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: restore: %s: used the previous base snapshot "+
				"and replayed the log from there\n", why)
		}
		if output.JSON() {
			return terminal.PrintJSON(cmd.OutOrStdout(), restoreResult{
				cfg.DataDir, cfg.Name, memberops.ID(result.Cluster), result.Member.String(),
				result.At.Time,
				result.Revision, result.NewRevision, result.Keys, result.Entries, result.Others,
			})
		}
		fmt.Fprint(cmd.OutOrStdout(), restoreSummary(cfg, result, p))
		return nil
	}
	return cmd
}

// restoreSummary describes the result of a restore and the next steps.
func restoreSummary(cfg server.Config, result *restore.Result, p archive.Point) string {
	var b strings.Builder
	fmt.Fprintf(&b, "restored %s into %s as of %s: revision %d",
		textutil.Pluralize(result.Keys, "key"), cfg.DataDir, formatTime(result.At.Time), result.Revision)
	if result.NewRevision != result.Revision {
		fmt.Fprintf(&b, ", bumped to %d", result.NewRevision)
	}
	fmt.Fprintf(&b, "\n")
	if len(cfg.InitialCluster) > 1 && p == (archive.Point{}) {
		fmt.Fprintf(&b, "for the other members, add --at %s\n", formatTime(result.At.Time))
	}
	if result.NewRevision != result.Revision && uint64(result.NewRevision) <= result.Highest {
		fmt.Fprintf(&b, "a previously restored cluster reached revision %d. If this cluster "+
			"replaces it, its clients can miss changes: restore one member without "+
			"--initial-cluster, and start the other members with --join\n", result.Highest)
	}
	if len(result.Others) > 0 {
		fmt.Fprintf(&b, "the archive also holds earlier histories. To restore one of them "+
			"instead, use another data directory and one of:\n")
	}
	for _, m := range result.Others[:min(len(result.Others), maxListedHistories)] {
		fmt.Fprintf(&b, "  --at %s   revision %d\n", formatTime(m.Time), m.Label)
	}
	return b.String()
}

// maxListedHistories limits the earlier histories that restoreSummary lists. kvorum archive ls
// shows all of them.
const maxListedHistories = 5

// restorePoint returns the point in time that --revision and --at select.
func restorePoint(revision uint64, at string) (p archive.Point, err error) {
	switch {
	case revision != 0 && at != "":
		return p, usage.Errorf("restore: --revision and --at are mutually exclusive: specify " +
			"only one of them")
	case at == "":
		return archive.Point{Label: revision}, nil
	}
	if p.Time, err = parseTimestamp(at, time.Now()); err != nil {
		return p, usage.Errorf("restore: --at %q: %w", at, err)
	}
	return p, nil
}

// rejectSnapshot returns an error if path is a regular file. Such a file is most likely a snapshot,
// which is restored with kvorum import.
func rejectSnapshot(cmd *cobra.Command, path string) error {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil //nolint:nilerr // the caller reports what else is wrong with the path
	}
	if backup, _ := snapshotfile.CheckHost(path); backup != nil {
		return usage.Errorf("restore: %s is the backup of an application built on package host: "+
			"start one member of that application with --restore-snapshot %s", path,
			shellWord(path))
	}
	command := "kvorum import etcd-snapshot " + shellWord(path)
	for _, name := range newMemberFlags {
		if f := cmd.Flags().Lookup(name); f.Changed {
			command += " --" + name + " " + shellWord(f.Value.String())
		}
	}
	return usage.Errorf("restore: %s is a file, not an archive; to restore a snapshot file, "+
		"run: %s", path, command)
}
