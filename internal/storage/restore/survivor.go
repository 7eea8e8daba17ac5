package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Survivor is a stopped member that a Job makes the only member of its cluster.
//
// The new state is built in a temporary directory, and installed in the member like a snapshot from
// a leader. The snapshot record in the Raft log is therefore the commit point: after a crash, the
// member has either its old data or the recovered data. The member and the cluster keep their IDs.
type Survivor struct {
	DataDir string
	// LogDir is as in Directory.
	LogDir   string
	PeerURLs []string
	// Name replaces that of a lost identity file.
	Name string
	// Store holds the file system, the logger and the memory limits.
	Store store.Options
}

// recoveryCopies is how often a recovery can need the size of the member's files: for the copy that
// it keeps, for the database that it builds, and for the snapshot that it installs.
const recoveryCopies = 3

// CheckSpace returns an error if the disk may be too small for Recover. That is no reason to
// refuse, because the recovered data can be much smaller than the member's files.
func (s Survivor) CheckSpace() error {
	fs := s.Store.FS
	id, err := datadir.SalvageIdentity(fs, s.DataDir, s.LogDir)
	usage, usageErr := disk.Usage(fs, s.DataDir)
	if err != nil || usageErr != nil {
		return nil //nolint:nilerr // Recover reports an unreadable directory
	}
	neededBytes := recoveryCopies * datadir.MemberBytes(fs, s.DataDir, id)
	if freeBytes := int64(usage.AvailBytes); freeBytes < neededBytes {
		return fmt.Errorf("the recovery may need %s in %s, but only %s is free: free up or add "+
			"disk space first", terminal.Size(neededBytes), s.DataDir, terminal.Size(freeBytes))
	}
	return nil
}

// Recover runs a job, and returns a data directory with the member's previous data.
func (s Survivor) Recover(ctx context.Context, j *Job) (kept string, err error) {
	s.Store.FS = disk.Rereading(s.Store.FS) // unreadable files are replaced
	fs := s.Store.FS
	salvage, _ := j.Source.(Salvage)
	dir, err := datadir.OpenDamaged(fs, s.DataDir, "")
	if err != nil {
		return "", err
	}
	home := datadir.Home(fs, s.DataDir)
	scratch := fs.PathJoin(home, datadir.RecoveryScratch)
	defer func() {
		dir.RestoreOwner(kept)
		err = errors.Join(err, fs.RemoveAll(scratch), dir.Close())
		if diskerr.IsFull(err) || disk.IsInsufficient(err) {
			err = fmt.Errorf("%w: free up or add disk space, and run the command again", err)
		}
	}()
	id, err := datadir.SalvageIdentity(fs, s.DataDir, s.LogDir)
	if err != nil {
		return "", err
	}
	id, err = dir.LockPair(id, s.LogDir)
	if err != nil {
		return "", err
	}
	j.Member, id.Name = id.Member, cmp.Or(id.Name, s.Name)
	if j.Plan.Stores[0].Action != restoreplan.Restore {
		return "", CreateClusters(ctx, j.Plan, dir.ClustersPath())
	}
	if err := errors.Join(dir.RemoveRecoveryLeftovers(), fs.MkdirAll(scratch, 0o700)); err != nil {
		return "", err
	}
	kept = fs.PathJoin(home,
		datadir.RecoveryCopyPrefix+time.Now().UTC().Format("20060102T150405.000Z"))
	if err := datadir.CopyReadable(fs, id, s.DataDir, kept); err != nil {
		return "", err
	}
	own, built := s.Store, s.Store
	own.Dir, built.Dir = dir.StatePath(), datadir.StatePath(fs, scratch)
	// The member's own database is only replaced, so it may be corrupt.
	own.OnDamage = func() {}
	own.LogTruncated = func() group.Index { return raftlog.LastTruncated(fs, dir.LogPath()) }
	own.OnCorruptOpen = func(error, group.Configuration) error { return nil }
	pos, err := s.build(ctx, j, id, own, built, dir.ClustersPath())
	if err != nil {
		return "", errors.Join(err, fs.RemoveAll(kept)) // the original is unchanged
	}
	if members := salvage.Founders; members != nil && datadir.LacksDatabase(fs, s.DataDir) {
		err := errors.Join(datadir.Clear(fs, own.Dir),
			store.Create(own, FirstPosition(members), members))
		if err != nil {
			return kept, err
		}
	}
	member, err := s.open(own, id)
	if err != nil {
		return kept, err
	}
	if err := member.stage(built, pos); err != nil {
		err = errors.Join(err, member.close())
		if salvage.Founders != nil {
			return kept, err
		}
		// The original is unchanged, and its copy would take the space that the next attempt needs.
		return "", errors.Join(err, fs.RemoveAll(kept))
	}
	if err := errors.Join(member.install(pos), member.close()); err != nil {
		return kept, err
	}
	if member.log == nil {
		if err := s.replaceLog(dir.LogPath(), id, pos); err != nil {
			return kept, err
		}
	}
	return kept, dir.ClearMarks(id)
}

// open opens the member, without its Raft log if that is corrupt or missing.
func (s Survivor) open(own store.Options, id datadir.Identity) (stopped, error) {
	m, err := openStopped(own, s.DataDir, id)
	if datadir.IsLogLost(err) {
		m.log = nil
		m.store, err = store.Open(own)
	}
	return m, err
}

// replaceLog replaces a corrupt Raft log with an empty one at pos. It is the last step, because the
// corrupt log keeps the member from starting with its old database and without its votes. So does
// the missing log that a crash can leave, after which another salvage completes the recovery.
func (s Survivor) replaceLog(dir string, id datadir.Identity, pos group.Position) error {
	fs := s.Store.FS
	if err := disk.MakeDir(fs, dir); err != nil {
		return err
	}
	if err := raftlog.Remove(fs, dir); err != nil {
		return err
	}
	return Member{Store: s.Store, Continues: id.Cluster}.createLog(dir, id, pos)
}

// build creates the recovered database in built.Dir, and returns its position.
func (s Survivor) build(
	ctx context.Context, j *Job, id datadir.Identity, own, built store.Options, clustersDir string,
) (pos group.Position, err error) {
	self := store.Member{ID: id.Member, Name: id.Name, Disk: id.Disk, PeerURLs: s.PeerURLs}
	if !datadir.LacksDatabase(own.FS, s.DataDir) {
		member, err := s.open(own, id)
		if err != nil {
			return pos, err
		}
		if row, _ := member.store.MemberTable().Lookup(id.Member); !j.Plan.Rehearsal {
			self.ClientURLs = row.ClientURLs
		}
		j.Highest.Raise(Highest{Term: member.term()})
		if err := member.close(); err != nil { // it may be the source, and holds a key index
			return pos, err
		}
	}
	loaded, err := j.load(ctx, built)
	if err != nil {
		return pos, err
	}
	pos, lineage := j.continuation(self.ID)
	return pos, j.prepare(ctx, loaded, pos, []store.Member{self}, lineage, clustersDir)
}

// stage prepares the database in from, which is at pos, as a snapshot for the member.
func (m stopped) stage(from store.Options, pos group.Position) (err error) {
	source, err := store.Open(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	view, err := source.View()
	if err != nil {
		return err
	}
	reader, writer := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, err := view.WriteTo(writer)
		writer.CloseWithError(err)
	}()
	err = m.store.Stage(pos, reader)
	_ = reader.Close() // unblocks the writer
	<-written
	return errors.Join(err, view.Close())
}

// install replaces the member's data with the snapshot that has been staged at pos.
func (m stopped) install(pos group.Position) error {
	if m.log == nil {
		return m.store.Install(pos)
	}
	if err := m.log.Append(raftlog.Batch{
		HardState: hardStateAt(pos),
		Snapshot:  &raftlog.Snapshot{Index: pos.Index, Term: pos.Term}, Sync: true,
	}); err != nil {
		return err
	}
	return m.store.Install(pos)
}
