package cdc

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// progress is what this process has delivered. It survives the loss of a session, and
// unlike the position in the cluster it does not go back when the cluster is restored.
type progress struct {
	started bool
	cluster string
	// acknowledged is the revision up to which the consumer has everything. The consumer
	// may have received more, up to sent.
	acknowledged, sent int64
	// lastChanges is the last batch with changes up to sent; nil within a full state.
	lastChanges []byte
	inState     bool
	// resync is the reason for a full state (a dump of all keys) that the consumer has not
	// acknowledged yet, or "" if there is none.
	resync string
}

// sending records a batch before it is handed to the target.
func (p *progress) sending(batch chunk) {
	p.inState = batch.done == 0
	switch {
	case p.inState:
		p.lastChanges = nil
	case batch.changes:
		p.sent, p.lastChanges = batch.done, batch.lines
	default:
		p.sent = batch.done
	}
}

// begin creates the source at the revision where delivery resumes. persistent selects whether the
// position is stored in the cluster.
func (d *delivery) begin(ctx context.Context, name string, persistent bool) error {
	s, err := d.newSource(ctx)
	if err != nil {
		return err
	}
	d.source = s
	var stored *position
	if persistent {
		if stored, err = d.checkpoint.load(ctx); err != nil {
			return err
		}
	}
	f, _ := d.target.(*rotatingFile)
	if err := d.chooseStart(name, persistent, stored, f); err != nil {
		return err
	}
	if err := d.chooseResync(ctx, stored, f); err != nil {
		return err
	}
	d.progress = progress{
		started: true, cluster: s.clusterID(), acknowledged: s.next - 1, sent: s.next - 1,
		inState: s.resync != "", resync: s.resync,
	}
	// Save the start position now, so that a restart skips nothing even if this process exits
	// before it has delivered any change.
	if persistent {
		if err := d.checkpoint.start(ctx, stored, s.clusterID(), s.next-1, s.resync); err != nil {
			return err
		}
	}
	if f != nil && f.revision == 0 {
		return f.append(d.positionLine())
	}
	return nil
}

func (d *delivery) newSource(ctx context.Context) (*source, error) {
	s := &source{
		client: d.client, timeout: d.timeout, progressInterval: d.Progress,
		out: newBacklog(maxBacklogBytes), archive: d.archive, note: d.note, show: d.show,
	}
	s.key, s.end = keyspace.PrefixRange(d.Prefix)
	now, err := s.page(ctx, &pb.RangeRequest{Key: s.key, RangeEnd: s.end, CountOnly: true})
	if err != nil {
		return nil, err
	}
	s.newest, s.cluster = now.Header.Revision, now.Header.ClusterId
	about, err := d.status(ctx)
	if err != nil {
		return nil, err
	}
	if !hasOrderedProgress(about.Version) {
		s.progressInterval = 0
		d.note("etcd %s may report watch progress too early; progress lines will be sent only "+
			"every few minutes",
			about.Version)
	}
	return s, nil
}

// chooseStart sets the first revision to deliver. stored and f may be nil.
func (d *delivery) chooseStart(
	name string, persistent bool, stored *position, f *rotatingFile,
) error {
	s := d.source
	// Without --name, an explicit --rev applies to every new file.
	restartsFile := f != nil && d.Name == "" && d.From > 0 && !d.progress.started
	switch {
	case f != nil && f.revision > 0:
		s.next = f.revision + 1
		d.note("resuming after revision %d, the last revision in %s%s", f.revision, d.To,
			d.ignoredFromNote())
	case stored != nil && !restartsFile:
		s.next = stored.Revision + 1
		d.note("resuming after revision %d, the stored position of %s%s", stored.Revision, name,
			d.ignoredFromNote())
	case d.progress.started:
		s.next = d.progress.acknowledged + 1
	case d.From > s.newest+1:
		return usage.Errorf("--rev %d is in the future: the current revision is %d",
			d.From, s.newest)
	case d.From > 0:
		s.next = d.From
	case persistent && d.Name == "" && !d.HasFrom:
		// The position belongs to the destination. If a feed's URL, path or host has changed,
		// starting at the next revision would skip the changes that it has not delivered.
		return usage.Errorf("found no position for %s: for a new feed, pass --name or --rev; if "+
			"the destination has changed, pass --rev with the revision after the old position, "+
			"which is stored under %s", name, keyPrefix)
	default:
		s.next = s.newest + 1
	}
	return nil
}

// chooseResync decides whether the consumer needs a full state before any change.
func (d *delivery) chooseResync(ctx context.Context, stored *position, f *rotatingFile) error {
	s := d.source
	replaced, err := d.isReplaced(ctx, stored, f)
	switch {
	case err != nil:
		return err
	case replaced:
		s.resync = replacedReason
		apart := ""
		if f != nil && f.revision > 0 {
			apart = " after the existing contents of " + d.To +
				"; to keep the two histories separate, pass another file to --to"
		}
		d.note("%v; sending the full state%s", errReplaced, apart)
	case f != nil && f.unfinished:
		s.resync = unfinishedReason
	case stored != nil && stored.Resync != "":
		s.resync = stored.Resync
	default:
		s.resync = d.progress.resync
	}
	return nil
}

// isReplaced reports whether the consumer has received revisions that are not part of the cluster's
// history, as after a restore from a backup. It checks the stored position, the output file and
// this process's own progress.
func (d *delivery) isReplaced(
	ctx context.Context, stored *position, f *rotatingFile,
) (bool, error) {
	s, p := d.source, d.progress
	if p.resync == replacedReason || s.next > s.newest+1 {
		return true, nil
	}
	if stored != nil {
		if restored, err := d.wasRestored(ctx, stored); restored || err != nil {
			return restored, err
		}
	}
	if f != nil && f.revision > 0 && !f.unfinished {
		if foreign, err := s.isForeign(ctx, f.revision, f.tail); foreign || err != nil {
			return foreign, err
		}
	}
	if !p.started {
		return false, nil
	}
	sent := parseTail(p.lastChanges)
	sent.cluster = p.cluster
	return s.isForeign(ctx, p.sent, sent)
}

// wasRestored reports whether a position was copied into this cluster from a backup. A
// restore keeps the revisions, and may keep the cluster ID, but starts a new Raft log.
func (d *delivery) wasRestored(ctx context.Context, stored *position) (bool, error) {
	if stored.ClusterID != d.source.clusterID() {
		return true, nil
	}
	for {
		now, err := d.status(ctx)
		if err != nil {
			return false, err
		}
		// A member that has applied the write of the position must have reached the Raft index and
		// term recorded in it, unless the cluster was restored.
		if now.Header.GetRevision() >= stored.modRevision {
			return now.RaftIndex < stored.RaftIndex || now.RaftTerm < stored.RaftTerm, nil
		}
		if !wait.For(ctx, 100*time.Millisecond) {
			return false, context.Cause(ctx)
		}
	}
}

// positionLine returns a progress line for the acknowledged revision. It returns nil
// before the first revision and within a full state.
func (d *delivery) positionLine() []byte {
	p := d.progress
	if p.inState || p.acknowledged == 0 {
		return nil
	}
	return d.progressLine(p.acknowledged)
}

func (d *delivery) progressLine(revision int64) []byte {
	return encode(line{Type: lineProgress, Revision: revision, ClusterID: d.progress.cluster})
}

func (d *delivery) status(ctx context.Context) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	return d.client.Status(ctx)
}

// ignoredFromNote returns a note that --rev is ignored, or "" if the flag is not set.
func (d *delivery) ignoredFromNote() string {
	if d.From == 0 {
		return ""
	}
	return " (--rev is ignored because a position exists)"
}
