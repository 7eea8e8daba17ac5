package logical

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/archive"
)

// A cluster with initial data begins with one member on the machine that serves the request. The
// other members join it, and it leaves again if the placement does not include its machine.

// importData creates the data directory of the first member, sets the ID of the draft, and sends
// the plan. The data is durable before the catalog refers to it.
func (c *creation) importData(ctx context.Context) error {
	temp, err := c.files.newTemp()
	if err != nil {
		return err
	}
	fs := c.files.fs
	defer func() { _ = fs.RemoveAll(temp) }() // otherwise the next start deletes it
	if err := disk.MakeDir(fs, temp); err != nil {
		return err
	}
	cfg := c.resources.memberConfig(c.draft, fs.PathJoin(temp, "data"))
	cfg.InitialCluster = map[string][]string{c.name: c.roster.peerURLs()[c.name]}
	cfg.InitialClusterToken = rand.Text()
	c.draft.ID = member.ClusterID(cfg.InitialCluster, cfg.InitialClusterToken)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer restore.WatchMemory(c.root.Admission.IsShortOfMemory, cancel)()
	fatal := confineFailure(&cfg)
	var failed error
	if !unlessFatal(fatal, func() {
		if c.req.Restore != nil {
			failed = c.restore(ctx, cfg)
		} else {
			failed = c.importSnapshot(ctx, cfg, fs.PathJoin(temp, "snapshot"))
		}
	}) {
		return context.Cause(fatal)
	}
	if failed != nil {
		return failed
	}
	err = c.stream.Send(&clusterspb.ClusterCreateResponse{
		Progress: "the backup has been read", Plan: []byte(encode(c.plan)),
	})
	if err != nil || c.req.DryRun != nil {
		return err
	}
	c.draft.MovingFrom = []string{c.name}
	return c.files.install(c.draft, cfg.DataDir)
}

func pointOf(from *clusterspb.ClusterRestorePoint) archive.Point {
	point := archive.Point{Label: from.Revision}
	if from.UnixNanos != 0 {
		point.Time = time.Unix(0, from.UnixNanos)
	}
	return point
}

// findSource returns the cluster whose archive is restored. A name covers all of a tenant's.
func (c *creation) findSource(ctx context.Context, v *view) (*Entry, error) {
	from := c.req.Restore
	e, err := v.find(from.Cluster, active)
	if err != nil || !from.InPlace {
		e, err = v.findArchived(from.Cluster)
	}
	if backup := c.resources.root.Archive; err == nil && backup != nil && from.Cluster == e.Name {
		e = e.TenantIn(v.sorted).sourceOf(ctx, backup.Store, pointOf(from))
	}
	return e, err
}

// restore restores another cluster's archive, with a revision bump.
func (c *creation) restore(ctx context.Context, cfg member.Config) error {
	from := c.req.Restore
	if c.req.SnapshotBytes != 0 || from.Revision != 0 && from.UnixNanos != 0 {
		return invalid("specify only one of a snapshot, a revision and a time")
	}
	v := c.catalog.view()
	source, err := c.findSource(ctx, v)
	if err != nil {
		return err
	}
	tenant := source.TenantIn(v.sorted)
	if names := tenant[0].ClientNames; len(names) > 0 && len(c.draft.ClientNames) == 0 {
		return rejected("logical cluster %s admitted only the certificates of %s: specify "+
			"--client-name, or any client could read the restored data", source.Name,
			strings.Join(names, ", "))
	}
	admin := c.root.Auth.IsAdmin(ctx)
	if err := (bypass{certificates: c.draft.admitsMoreThan(tenant[0])}).check(admin); err != nil {
		return err
	}
	if c.resources.root.Archive == nil {
		return rejected("machine %s has no continuous backup: start the members with --archive",
			c.name)
	}
	progress := func(done, all int64) {
		c.show("%s of %s restored", terminal.Size(done), terminal.Size(all))
	}
	job := &restore.Job{
		Source: &restore.Archive{
			Store: c.resources.archiveOf(source), Point: pointOf(from), Progress: progress,
		},
		Highest:      restore.Highest{Revision: tenant.RevisionFloor()},
		ReviveAccess: from.ReviveRevokedAccess,
		Review: func(l *restore.Loaded) error { // in place, MustBeClosed applies instead
			c.restoredBytes = l.Store.SizeBytes()
			opens := l.Reopens && !l.Store.Auth().Enabled() && !from.InPlace
			c.draft.keepClosed(l.Reopens)
			return bypass{passwords: opens}.check(admin)
		},
	}
	tenant.AddEvidence(ctx, job, source, c.resources.root.Archive.Store)
	// A copy under another name may have had the same clients too.
	for _, e := range v.sorted {
		job.Highest.Raise(restore.Highest{Revision: e.FirstRevision})
	}
	var latest int64
	var endUnknown bool
	if from.Revision == 0 && from.UnixNanos == 0 {
		endUnknown = source.EndUnknown
		if source.live() {
			_, led := c.roster.await(ctx, source, spreadTimeout, hasLeader)
			endUnknown = !led
		}
		latest = c.roster.awaitArchive(ctx, source)
	}
	if tenant[0].live() && !from.ReviveRevokedAccess {
		// The latest users and roles are those of the newest cluster, which may succeed source.
		c.roster.awaitArchive(ctx, tenant[0])
	}
	result, err := c.run(ctx, cfg, job)
	if errors.Is(err, errOpenRoot) {
		return errOpenRoot
	}
	if errors.Is(err, archive.ErrNoSuchState) {
		return rejected("%v: choose another point; \"kvorum archive status ARCHIVE --all\" "+
			"shows the latest", err)
	}
	if err != nil {
		return err
	}
	if result.Revision < latest {
		return rejected("the archive of logical cluster %s ends at revision %d, but the cluster "+
			"reached %d: undelete or repair it so that the archive catches up, or specify "+
			"--rev %[2]d to restore without the later writes", source.Name, result.Revision,
			latest)
	}
	if endUnknown {
		return rejected("the archive of logical cluster %s ends at revision %d, and no leader has "+
			"confirmed that as the last one: start its machines and undelete it if necessary, or "+
			"specify --rev %[2]d to restore without any later writes", source.Name,
			result.Revision)
	}
	c.draft.FirstRevision = result.NextRevision
	return nil
}

// importSnapshot receives a snapshot file at path, and imports it.
func (c *creation) importSnapshot(ctx context.Context, cfg member.Config, path string) error {
	req := c.req
	if req.SnapshotBytes < 0 || req.BumpRevision < 0 || req.BumpRevision >= restore.MaxRevision {
		return invalid("the size of the snapshot or the revision bump is out of range")
	}
	// The upload and the imported database exist at the same time.
	sizeBytes := 2 * min(req.SnapshotBytes, math.MaxInt64/4)
	fs := disk.BesideWrites(cfg.FS, func() int64 { return disk.Unlimited })
	if err := disk.CheckSpace(fs, c.files.dir, sizeBytes, 0); err != nil {
		return rejected("machine %s cannot import the snapshot: %v: use another endpoint, or "+
			"free up disk space", c.name, err)
	}
	if err := c.receive(cfg.FS, path); err != nil {
		return err
	}
	file := &migration.SnapshotFile{
		FS: cfg.FS, Path: path, SkipHash: req.SkipHashCheck, Show: c.show,
	}
	job := &restore.Job{
		Source: file, Revisions: restore.Revisions{Exact: true, Bump: req.BumpRevision},
		ReviveAccess: req.ReviveRevokedAccess,
	}
	var result *restoreplan.Store
	id, err := file.Cluster(ctx)
	if err == nil {
		err = c.findLaterAccess(ctx, job, id)
	}
	if err == nil {
		result, err = c.run(ctx, cfg, job)
	}
	if errors.As(err, new(datadir.Declined)) {
		return rejected("%v", err)
	}
	for _, bad := range []error{etcdsnap.ErrDamaged, etcdsnap.ErrNoHash, etcdsnap.ErrNotSnapshot} {
		if errors.Is(err, bad) {
			return invalid("%s", strings.ReplaceAll(err.Error(), path, "the snapshot"))
		}
	}
	if err != nil {
		return err
	}
	result.Source = "the snapshot"
	if req.BumpRevision == 0 {
		c.plan.Losses = append(c.plan.Losses, "The revisions of later writes are issued again.")
	}
	return nil
}

// run creates the data directory of the first member.
func (c *creation) run(
	ctx context.Context, cfg member.Config, job *restore.Job,
) (*restoreplan.Store, error) {
	target, err := member.RestoreTarget(cfg)
	if err != nil {
		return nil, err
	}
	result := &restoreplan.Store{Name: c.draft.Name, Action: restoreplan.Restore}
	job.Plan, c.plan.Stores = &c.plan, []*restoreplan.Store{result}
	c.plan.Losses = []string{"Later writes do not come back."}
	if old := c.draft.Replaces; old != 0 {
		c.plan.Losses = append(c.plan.Losses, fmt.Sprintf("The running cluster (%x) is deleted. "+
			"Its data is kept for %d days.", old, DefaultKeep/(24*time.Hour)))
	}
	return result, target.Create(ctx, job)
}

// receive writes the rest of the request's stream to a file.
func (c *creation) receive(fs vfs.FS, path string) (err error) {
	file, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	file = disk.NewJob(fs, c.files.dir).File(file)
	defer func() { err = errors.Join(err, file.Close()) }()
	for left := c.req.SnapshotBytes; left > 0; {
		part, err := c.stream.Recv()
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		left -= int64(len(part.GetSnapshot()))
		if err != nil || left < 0 {
			return invalid("the snapshot does not have the announced size of %d bytes",
				c.req.SnapshotBytes)
		}
		if _, err := file.Write(part.Snapshot); err != nil {
			return fmt.Errorf("failed to store the snapshot: %w", err)
		}
	}
	return nil
}

// An in-place restore is a creation from an archive that takes over the settings of a cluster. That
// cluster serves clients until the new one is ready; see creationStep.

// inherit derives the draft, and completes the request.
func (c *creation) inherit(ctx context.Context) error {
	req, from := c.req, c.req.Restore
	if proto.Size(req.Settings) != 0 {
		return invalid("an in-place restore keeps the cluster's settings: omit them")
	}
	if err := c.root.Local.Barrier(ctx); err != nil {
		return err
	}
	if err := c.roster.requireSettingsLevel("an in-place restore"); err != nil {
		return err
	}
	c.catalog.follow()
	v := c.catalog.view()
	source, err := c.findSource(ctx, v)
	if err != nil {
		return err
	}
	old := source.TenantIn(v.sorted)[0]
	latest := from.Revision == 0 && from.UnixNanos == 0
	if source.Active() && latest {
		return invalid("logical cluster %s is not deleted, so specify --at or --rev: \"kvorum "+
			"archive status ARCHIVE --all\" shows its latest point", old.Name)
	}
	req.Settings, from.Cluster = old.settings(), source.hexID()
	if req.Replicas == 0 && len(req.Machines) == 0 {
		req.Replicas = uint32(len(old.Machines))
		if !old.Placed {
			req.Machines = old.Machines
		}
	}
	e, err := newEntry(req.Settings)
	if err != nil {
		return err
	}
	e.Origin = source.origin()
	e.FormerServerNames, e.FormerClientNames = old.FormerServerNames, old.FormerClientNames
	// Authentication may have been enabled after the point in time. Only a running cluster can
	// report that it was not.
	mayBeClosed := !latest
	if old.Active() {
		e.Replaces = old.ID
		mayBeClosed = !isOpen(old, c.roster.survey(ctx, statusQuery{Cluster: old.ID}, nil))
	}
	e.keepClosed(mayBeClosed && req.RootPassword == "")
	c.draft = e
	return nil
}

// keepClosed sets MustBeClosed in the draft of an in-place restore, if the tenant may have had
// authentication, and nothing else closes the new cluster.
func (e *Entry) keepClosed(hadAuth bool) {
	if hadAuth && e.Origin != 0 && len(e.ClientNames) == 0 && e.RootHash == nil {
		e.MustBeClosed = true
	}
}

// whyClosed returns the reason for MustBeClosed, with a remedy.
func (e *Entry) whyClosed() string {
	if e.Origin != 0 {
		return "authentication was disabled at that point in time, so any client could read the " +
			"restored data: specify --root-password"
	}
	return message(errOpen)
}
