package snapshotcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type snapshotSaveCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	cluster cmdutil.ClusterFlag

	all, rootOnly, stale bool
}

func newSnapshotSaveCommand() *cobra.Command {
	c := &snapshotSaveCommand{}
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save a snapshot of a member to a file",
		Long: `Save a consistent snapshot of a member's data to FILE, in etcd's snapshot format. The cluster
continues to accept writes.

The snapshot comes from the first endpoint that a quorum confirms to be current. If there is none,
the command saves what a member has, and exits with status 4 unless you pass --stale. After a crash,
it also reports the number of the member's last Raft log entries that no leader has confirmed.

FILE has no data of logical clusters. If there are any, the exit status is 1 unless you pass
--root-only. With --all, FILE is a new directory that receives one snapshot of the root and one of
each logical cluster. The command then fails if any of them is missing.

If FILE is -, the snapshot goes to standard output, and the summary to standard error. Check the
exit status, because a failure leaves the output incomplete.

FILE is verified and never incomplete. Without --all, it then replaces an existing FILE. If that
holds another cluster or later writes, it is renamed to FILE.kept-CLUSTER-ID instead. Three such
files are kept; a fourth replaces the one with the fewest writes.
If the process is killed, it leaves a FILE.part-... file, which you can delete.

--timeout limits the wait for the member's first response, not the whole transfer.`,
		Example: `  kvorum snapshot save backup.db
  kvorum snapshot save --endpoints 10.0.0.1:2379 backup.db -o json
  kvorum snapshot save - | gzip > backup.db.gz
  kvorum snapshot save --cluster a a.db
  kvorum snapshot save --all backup-2026-12-20`,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args:        cmdutil.ExactArgs("FILE"),
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().BoolVar(&c.all, "all", false,
		"save the root and every logical cluster into a new directory")
	cmd.Flags().BoolVar(&c.rootOnly, "root-only", false,
		"succeed although the snapshot lacks the data of logical clusters")
	cmd.Flags().BoolVar(&c.stale, "stale", false,
		"succeed without a quorum, although the snapshot may lack acknowledged writes")
	return c.cluster.Add(cmd)
}

var errNothingSaved = errors.New("snapshot save: interrupted; nothing was saved")

// savedSnapshot is the output of snapshot save -o json. With --all, the output is an array.
type savedSnapshot struct {
	*snapshotfile.Saved
	// Stale is set if no quorum confirmed that the snapshot has all acknowledged writes.
	Stale bool `json:"stale,omitempty"`
	// Unconfirmed counts the Raft log entries that the member may have served before a crash, and
	// that the snapshot lacks.
	Unconfirmed uint64 `json:"unconfirmed_entries,omitempty"`
	// LeftOut lists the logical clusters that were not saved.
	LeftOut []string `json:"left_out,omitempty"`
}

// checkArguments rejects a FILE that does not fit the flags.
func (c *snapshotSaveCommand) checkArguments(cmd *cobra.Command, path string) error {
	toOutput := path == snapshotfile.StandardStream
	switch {
	case c.all && c.cluster != "":
		return usage.Errorf("--all and --cluster are mutually exclusive")
	case c.rootOnly && (c.all || c.cluster != ""):
		return usage.Errorf("--root-only excludes --all and --cluster")
	case path == "":
		return usage.Errorf("FILE is empty: specify a file, or - for standard output")
	case toOutput && c.all:
		return usage.Errorf("--all cannot write to standard output: specify a new directory")
	case toOutput && terminal.Is(cmd.OutOrStdout()):
		return usage.Errorf("standard output is a terminal: redirect it, or specify a file")
	}
	return nil
}

func (c *snapshotSaveCommand) run(cmd *cobra.Command, args []string) error {
	if err := c.checkArguments(cmd, args[0]); err != nil {
		return fmt.Errorf("snapshot save: %w", err)
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, stop := procgroup.NotifyHangup(cmd.Context()) // remove the temporary file on a hangup, too
	defer stop()
	if err := c.reach(ctx, conn); status.Code(err) == codes.Unimplemented && !c.all &&
		c.cluster == "" {
		return c.saveHost(ctx, cmd, args[0])
	} else if ctx.Err() != nil {
		return errNothingSaved
	} else if err != nil {
		return fmt.Errorf("snapshot save: %w", err)
	}
	s := snapshotSaver{
		conn: conn, stale: true, bar: terminal.NewProgress(cmd.ErrOrStderr()),
		out: cmd.OutOrStdout(),
	}
	if current := c.findCurrent(ctx); current != nil {
		defer current.Close()
		s.conn, s.stale = current, false
	}
	if isRoot := s.listClusters(ctx, c.connect.Timeout); c.all && !isRoot {
		return usage.Errorf("snapshot save: --all requires the endpoints of a root cluster, but " +
			"these belong to a logical cluster or to etcd")
	}
	// Without a file, the catalog in the snapshot cannot be read back.
	needsList := args[0] == snapshotfile.StandardStream && c.cluster == "" && !c.rootOnly
	if needsList && s.listErr != nil {
		return fmt.Errorf("snapshot save: failed to check for logical clusters: %w: save to a "+
			"file, or pass --root-only", s.listErr)
	}
	save := s.saveRoot
	if c.all {
		save = s.saveAll
	} else if c.cluster != "" {
		save = func(ctx context.Context, path string) ([]savedSnapshot, error) {
			return s.saveNamed(ctx, path, c.cluster.String(), c.connect.Timeout)
		}
	}
	saved, err := save(ctx, args[0])
	if s.bar.End(); len(saved) > 0 {
		err = errors.Join(err, c.print(cmd, saved), c.checkComplete(saved))
	} else if ctx.Err() != nil {
		return errNothingSaved
	}
	if err != nil {
		return fmt.Errorf("snapshot save: %w", err)
	}
	return nil
}

// reach waits up to the timeout for a member to respond. The snapshot transfer itself has no
// timeout.
func (c *snapshotSaveCommand) reach(ctx context.Context, conn *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
	defer cancel()
	_, err := conn.Status(ctx)
	return err
}

// maxQuorumWait limits the first wait for one member to confirm that it is current, so that a
// partitioned member does not hold up the others. It outlasts an election.
const maxQuorumWait = 3 * time.Second

// findCurrent returns a client of the first voter that has applied all acknowledged writes, or nil.
func (c *snapshotSaveCommand) findCurrent(ctx context.Context) *client.Client {
	conn := c.findCurrentWithin(ctx, min(c.connect.Timeout, maxQuorumWait))
	if conn == nil && !c.stale && c.connect.Timeout > maxQuorumWait {
		// A cluster that is merely slow must not fail the backup.
		conn = c.findCurrentWithin(ctx, c.connect.Timeout)
	}
	return conn
}

func (c *snapshotSaveCommand) findCurrentWithin(
	ctx context.Context, timeout time.Duration,
) *client.Client {
	for _, endpoint := range c.connect.List() {
		conn, err := c.connect.ClientOf([]string{endpoint})
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		_, err = conn.MemberList(ctx, true)
		cancel()
		if err == nil {
			return conn
		}
		conn.Close()
	}
	return nil
}

func (c *snapshotSaveCommand) print(cmd *cobra.Command, saved []savedSnapshot) error {
	out := cmd.OutOrStdout()
	if saved[0].File == snapshotfile.StandardStream {
		out = cmd.ErrOrStderr()
	}
	for _, s := range saved {
		if !c.output.JSON() {
			// The format of etcd 3.5 and earlier has no storage version.
			fmt.Fprintf(out, "saved %s, %s, version %s\n", s.File,
				terminal.Size(s.SizeBytes), cmp.Or(s.Version, "before 3.6"))
		}
		warnKept(cmd, s.File, s.Kept)
		if s.Stale && c.stale {
			progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %s may be stale, because no "+
				"quorum confirmed it\n", s.File)
		}
		if s.Unconfirmed > 0 {
			progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %s lacks the last %s from "+
				"before the member's restart, which no leader has confirmed: keep the data "+
				"directory, from which \"kvorum recover\" restores every entry\n", s.File,
				textutil.Pluralize(s.Unconfirmed, "Raft log entry"))
		}
	}
	switch {
	case !c.output.JSON():
		return nil
	case c.all:
		return terminal.PrintJSON(out, saved)
	}
	return terminal.PrintJSON(out, saved[0])
}

// checkComplete returns an error if the snapshots may lack acknowledged writes, unless the flags
// accept that. The files are kept, because they may be the best backup that can still be made.
func (c *snapshotSaveCommand) checkComplete(saved []savedSnapshot) (err error) {
	for _, s := range saved {
		if s.Stale && !c.stale {
			err = errors.Join(err, usage.Unavailable(progname.Errorf("%s may be stale, because no "+
				"quorum confirmed it: check \"kvorum status\", and pass all members to "+
				"--endpoints, or accept it with --stale", s.File)))
		}
		if len(s.LeftOut) > 0 && !c.all && !c.rootOnly {
			err = errors.Join(err, progname.Errorf("%s leaves out the data of %s: "+
				"for a complete backup, run \"kvorum snapshot save --all DIRECTORY\", "+
				"or accept it with --root-only",
				s.File, textutil.Pluralize(len(s.LeftOut), "logical cluster")))
		}
	}
	return err
}

// warnKept reports that the previous file at path was renamed, unless kept is nil.
func warnKept(cmd *cobra.Command, path string, kept *snapshotfile.Kept) {
	if kept != nil {
		progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: kept the previous %s as %s, because "+
			"%s: check --endpoints, and that the cluster has not lost its data\n", path, kept.File,
			kept.Reason)
	}
	if kept != nil && kept.Deleted != "" {
		progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: deleted %s, the kept file with the "+
			"fewest writes: rename a kept file to protect it\n", kept.Deleted)
	}
}

// snapshotSaver saves snapshots through one connection.
type snapshotSaver struct {
	conn  *client.Client
	stale bool
	bar   *terminal.Progress
	// listed has the names of the logical clusters, for a snapshot that cannot be read back.
	listed []string
	// listErr is set if it is unknown whether there are logical clusters.
	listErr error
	// out receives the snapshot whose path is snapshotfile.StandardStream.
	out io.Writer
}

// listClusters reports false if the member cannot have logical clusters.
func (s *snapshotSaver) listClusters(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	list, err := s.conn.ClusterList(ctx, &clusterspb.ClusterListRequest{})
	for _, c := range list.GetClusters() {
		if c.State != clusterspb.StateCreating {
			s.listed = append(s.listed, c.Settings.GetName())
		}
	}
	if status.Code(err) == codes.Unimplemented {
		return false
	}
	s.listErr = err
	return true
}

func (s *snapshotSaver) saveRoot(ctx context.Context, path string) ([]savedSnapshot, error) {
	saved, err := s.download(ctx, path, 0)
	if err != nil {
		return nil, err
	}
	names := slices.Clone(s.listed)
	if path != snapshotfile.StandardStream {
		entries, _ := snapshotfile.Clusters(path) // it is valid even if a newer release wrote it
		for _, e := range entries {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	saved.Stale, saved.LeftOut = s.stale, slices.Compact(names)
	return []savedSnapshot{saved}, nil
}

// saveAll saves all stores. It keeps the directory if only logical clusters fail.
func (s *snapshotSaver) saveAll(ctx context.Context, dir string) ([]savedSnapshot, error) {
	var all []savedSnapshot
	var failures error
	err := snapshotfile.CreateSet(dir, func(temp string) (err error) {
		if all, err = s.saveRoot(ctx, snapshotfile.RootFile(temp)); err != nil {
			return err
		}
		entries, err := snapshotfile.Clusters(all[0].File)
		if err == nil && len(entries) == 0 && len(s.listed) > 0 {
			err = errNoClusterSnapshots
		}
		all[0].File, all[0].LeftOut = snapshotfile.RootFile(dir), nil
		for _, e := range entries {
			saved, err := s.saveCluster(ctx, snapshotfile.ClusterFile(temp, e.Name, e.ID), e.ID)
			if err != nil {
				all[0].LeftOut = append(all[0].LeftOut, e.Name)
				failures = errors.Join(failures, fmt.Errorf("%s was not saved: %w", e.Name, err))
				continue
			}
			saved.File = snapshotfile.ClusterFile(dir, e.Name, e.ID)
			all = append(all, saved)
		}
		return cmp.Or(err, context.Cause(ctx))
	})
	if err != nil {
		return nil, err
	}
	return all, failures
}

var errNoClusterSnapshots = errors.New("the member cannot send logical clusters: upgrade it, or " +
	"save a snapshot from the port of each cluster")

// saveNamed saves one logical cluster through the root.
func (s *snapshotSaver) saveNamed(
	ctx context.Context, path, name string, timeout time.Duration,
) ([]savedSnapshot, error) {
	lookup, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	list, err := s.conn.ClusterList(lookup, &clusterspb.ClusterListRequest{Name: name})
	if err != nil {
		return nil, clusterops.Error("--cluster", err)
	}
	saved, err := s.saveCluster(ctx, path, list.Clusters[0].Id)
	if err != nil {
		return nil, err
	}
	return []savedSnapshot{saved}, nil
}

func (s *snapshotSaver) saveCluster(
	ctx context.Context, path string, id uint64,
) (saved savedSnapshot, err error) {
	ctx = metadata.AppendToOutgoingContext(ctx, rpcext.SnapshotClusterKey,
		fmt.Sprintf("%x", id))
	saved, err = s.download(ctx, path, id)
	if status.Code(err) == codes.FailedPrecondition {
		ctx = metadata.AppendToOutgoingContext(ctx, rpcext.SnapshotStaleKey, "true")
		saved, err = s.download(ctx, path, id)
		saved.Stale = true
	}
	return saved, err
}

// download saves one snapshot. Unless cluster is 0, the snapshot must be of that logical cluster.
func (s *snapshotSaver) download(
	ctx context.Context, path string, cluster uint64,
) (saved savedSnapshot, err error) {
	stream, err := s.conn.Snapshot(ctx)
	if err != nil {
		return saved, err
	}
	defer stream.Close()
	next := func() (*pb.SnapshotResponse, error) {
		piece, err := stream.Next()
		if err != nil {
			return nil, err
		}
		if cluster != 0 && piece.GetHeader().GetClusterId() != cluster {
			return nil, errNoClusterSnapshots
		}
		saved.Unconfirmed = max(saved.Unconfirmed, rpcext.UnconfirmedOf(piece))
		return piece, nil
	}
	if path == snapshotfile.StandardStream {
		saved.Saved, err = snapshotfile.Copy(next, s.out, s.bar.Show)
	} else {
		saved.Saved, err = snapshotfile.Save(next, path, s.bar.Show)
	}
	return saved, err
}
