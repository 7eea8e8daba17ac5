package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// Options specify what Inspect examines.
type Options struct {
	// Name, DataDir and LogDir describe the member to recover.
	Name, DataDir, LogDir string
	// Founders are the initial members that follow from its flags.
	Founders []store.Member
	// Survivors are the data directories of other stopped members.
	Survivors []string
	// Members maps names to peer URLs. It is used if no data directory has a member list.
	Members map[string][]string
	Peers   bootstrap.PeerClient
	// FindCluster, if set, follows --join and the other bootstrap flags in that case.
	FindCluster func(context.Context) *bootstrap.Cluster
	// Archive is nil if there is none.
	Archive archive.Store
	// Witness is the member's --witness, which is an alternative path to the witness's record.
	Witness string
	// IgnoreFence allows a recovery although the witness shows an earlier one.
	IgnoreFence bool
	// Salvage allows a source with a corrupt database.
	Salvage bool
	// MayRun allows the member to be running. Rehearsal takes neither a running member nor the
	// witness for a source.
	MayRun, Rehearsal bool
	// Cluster limits the recovery to one logical cluster, to which From then applies.
	Cluster, From string

	skipOldCopies bool
	configured    bool // the options come from the member's configuration
}

// Survey is the result of Inspect.
type Survey struct {
	ClusterID string `json:"cluster_id,omitempty"`
	// Sources starts with the member to recover.
	Sources []*Source `json:"sources"`
	// Witness is nil unless the newest data directory names a witness that votes.
	Witness *Witness `json:"witness,omitempty"`
	// Empty is set if the data directory of the member to recover is empty.
	Empty bool `json:"-"`
	// Rehearsal is set if it was requested, or if a data directory belongs to a rehearsal.
	Rehearsal bool `json:"-"`
	// Conflicts names the logical clusters whose history conflicts the plan does not resolve.
	Conflicts []string `json:"-"`
	// Highest covers all sources, and all histories in the archive.
	Highest restore.Highest `json:"-"`

	members []memberops.Member
	newest  *Source // the directory from which members came
	locks   []*inspect.Directory

	// originalPeer is the result of findOriginalPeer.
	originalPeer string
	// quorumLacksArchive is set if a running quorum has not reached the archive's revision.
	quorumLacksArchive bool

	options Options
	logical bool // the survey is of a logical cluster
}

// Inspect examines all sources without changing them. The surviving members' directories stay
// locked until Close.
func Inspect(ctx context.Context, o Options) (*Survey, error) {
	s := &Survey{
		Empty: datadir.CheckNew(vfs.Default, o.DataDir) == nil, Rehearsal: o.Rehearsal, options: o,
	}
	if s.Empty {
		s.Sources = []*Source{{Report: Report{
			Name: o.Name, Location: o.DataDir, State: Unusable,
			Problem: "the data directory is empty or does not exist: check --data-dir or " +
				"--config-file, and that the volume is mounted",
		}}}
		if kept := datadir.LastSetAside(vfs.Default, o.DataDir); kept != "" {
			s.Sources[0].Problem = "the member's data was set aside, and is now in " + kept
		}
	} else if err := s.addDirectory(o.DataDir, o.Name); o.MayRun &&
		errors.Is(err, datadir.ErrInUse) {
		s.querySelf(ctx)
	} else if err != nil {
		return nil, err
	}
	s.Close() // the recovery takes the exclusive lock of this directory
	for _, path := range o.Survivors {
		if err := s.addDirectory(path, ""); err != nil {
			s.Close()
			return nil, err
		}
	}
	if o.Rehearsal {
		s.originalPeer = s.findOriginalPeer(ctx)
	} else {
		s.addPeers(ctx, o)
		s.addWitness(ctx)
	}
	if o.Archive != nil {
		s.addArchive(ctx)
		s.quorumLacksArchive = s.isAheadOfQuorum(ctx, s.Sources[len(s.Sources)-1])
	}
	if s.needsOldCopies() {
		s.addOldCopies()
	}
	s.findHighest()
	if ctx.Err() != nil { // a canceled query must not pass for a lost member
		s.Close()
		return nil, context.Cause(ctx)
	}
	return s, nil
}

func (s *Survey) findHighest() {
	if w := s.Witness; w != nil {
		s.Highest.Raise(restore.Highest{Index: w.record.LogIndex, Term: w.record.Term})
	}
	for _, m := range s.Sources {
		s.Highest.Raise(restore.Highest{
			Revision: m.Revision, Index: group.Index(m.Index), Term: group.Term(m.Term),
		})
	}
}

// Data returns the data of a source that Choose has returned.
func (s *Survey) Data(source *Source, progress archive.Progress) restore.Source {
	if source.State == Restorable {
		return &restore.Archive{Store: s.options.Archive, Progress: progress}
	}
	dir := restore.Directory{
		Path: source.Location, LogDir: source.salvage.LogDir, Revision: source.Revision,
	}
	if source.needsSalvage() {
		source.salvage.Directory, source.salvage.Progress = dir, progress
		return source.salvage
	}
	return dir
}

// Later returns the copies that a recovery from source can read, and that may be newer.
func (s *Survey) Later(source *Source) (all []restore.Evidence) {
	for _, other := range s.Sources {
		switch {
		case other == source, other.remote, other.Index == 0:
		case other.State != Restorable:
			all = append(all, restore.Directory{Path: other.Location})
		case other.isAheadOf(source):
			all = append(all, &restore.Archive{Store: s.options.Archive})
		}
	}
	return all
}

// Self returns the name and the peer URLs under which the cluster knows the member to recover, so
// that --data-dir is enough to identify it. A rehearsal must not keep the original's address.
func (s *Survey) Self() (name string, peerURLs []string) {
	o, self := s.options, s.Sources[0]
	i := slices.IndexFunc(s.members, func(m memberops.Member) bool { return m.ID == self.ID })
	switch id, _ := datadir.ReadIdentity(vfs.Default, o.DataDir); {
	case o.Rehearsal || self.ID == "":
	case i >= 0:
		return cmp.Or(id.Name, s.members[i].Name, self.Name), s.members[i].PeerURLs
	case id.PeerURLs != "": // the member was removed
		return self.Name, strings.Split(id.PeerURLs, ",")
	}
	return self.Name, o.Members[o.Name]
}

// querySelf inspects the member to recover while it is running.
func (s *Survey) querySelf(ctx context.Context) {
	o, self := s.options, s.Sources[0]
	urls := o.Members[o.Name]
	id, _ := datadir.ReadIdentity(vfs.Default, o.DataDir) // addDirectory has read it
	if self.Name = id.Name; id.PeerURLs != "" {
		urls = strings.Split(id.PeerURLs, ",")
	}
	s.ClusterID = self.query(ctx, o.Peers, memberops.Member{PeerURLs: urls})
	if self.ID != memberops.ID(uint64(id.Member)) {
		*self = Source{Report: Report{Name: id.Name, Location: o.DataDir}}
		self.fail(Unknown, fmt.Errorf("the member is running, but does not respond at %s: pass "+
			"its flags, or stop it", strings.Join(urls, ",")))
		return
	}
	s.newest = self
	for _, u := range urls {
		if found, _ := o.Peers.Probe(ctx, bootstrap.Address{URL: u}); found.Cluster != nil {
			s.members = membersOf(found.Cluster)
			return
		}
	}
}

// membersOf returns the members of a running cluster, which may be nil.
func membersOf(cluster *bootstrap.Cluster) (all []memberops.Member) {
	for _, m := range cmp.Or(cluster, new(bootstrap.Cluster)).Members {
		all = append(all, memberops.Member{
			ID: memberops.ID(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.IsLearner,
		})
	}
	return all
}

// Close unlocks the surviving members' directories.
func (s *Survey) Close() {
	for _, dir := range s.locks {
		_ = dir.Close() // nothing was written
	}
	s.locks = nil
}

// sameCluster reports whether id is the surveyed cluster's. The first ID defines the cluster.
func (s *Survey) sameCluster(id string, source *Source) bool {
	if s.ClusterID = cmp.Or(s.ClusterID, id); id != s.ClusterID {
		source.ofOtherCluster = true
		source.fail(Unusable, fmt.Errorf("belongs to cluster %s, not %s", id, s.ClusterID))
	}
	return id == s.ClusterID
}

func (s *Survey) addDirectory(path, name string) error {
	source := &Source{Report: Report{Name: name}}
	s.Sources = append(s.Sources, source)
	return s.readDirectory(source, path)
}

// readDirectory fills in the state of a stopped member.
func (s *Survey) readDirectory(source *Source, path string) error {
	source.Location, source.State = path, Stopped
	if path == s.options.DataDir {
		source.salvage.LogDir = s.options.LogDir
	}
	dir, err := inspect.Open(path)
	lostIdentity := err
	if err != nil && !migration.HasEtcdData(vfs.Default, path) {
		if id, failed := datadir.SalvageIdentity(vfs.Default, path,
			source.salvage.LogDir); failed == nil {
			dir, err = inspect.OpenAs(path, id)
		}
	}
	switch {
	case errors.Is(err, datadir.ErrInUse):
		return usage.Errorf("%w: check with \"kvorum status\" that the quorum is lost, then stop "+
			"this member and retry; leave the other members running so that they can be "+
			"inspected; in a pod, pass --at-restart instead", err)
	case errors.Is(err, datadir.ErrDamaged):
		source.fail(Unusable, err)
		return nil
	case errors.Is(err, datadir.ErrForeign) && migration.HasEtcdData(vfs.Default, path):
		return usage.Errorf("%s holds etcd's data: %s", path, forceNewAdvice)
	case diskerr.IsTemporary(err):
		return err
	case err != nil:
		return usage.Errorf("%w: specify a member's data directory, and run this command as root "+
			"or as the user that runs the member", err)
	}
	s.locks = append(s.locks, dir)
	if dir.IsHost() {
		return usage.Errorf("%s belongs to an application built on package host: see "+
			"docs/guides/raft-library-operations.md", path)
	}
	if dir.Identity.Etcd.Following {
		return usage.Errorf("%s belongs to a member that has not completed its migration from "+
			"etcd: %s", path, forceNewAdvice)
	}
	if usable, err := s.checkLog(source, dir); !usable {
		return err
	}
	r := inspect.Check(dir)
	source.Name, source.ID = cmp.Or(r.Name, source.Name, r.Member), r.Member
	if !s.sameCluster(r.Cluster, source) {
		return nil
	}
	if hasWholeLog(r, dir.Identity, s.options.Founders) {
		source.salvage.Founders = s.options.Founders
	}
	switch {
	case r.Log != nil && !dir.Identity.Removed && datadir.LacksDatabase(vfs.Default, path):
		source.setLostDatabase(r)
	case lostIdentity != nil && len(r.Damage) == 0 && r.State.Index > 0:
		source.setLost("its IDENTITY file is corrupt or missing")
	case r.Salvageable != nil && !dir.Identity.Removed:
		r.State = r.Salvageable
		if source.setCorrupt(errors.New(r.Damage[0])); r.LogLost || lostIdentity != nil {
			source.setLost(cmp.Or(lostIdentity, errCorruptLog).Error())
			r.Log.Last = max(r.Log.Last, r.State.Index)
			r.Log.LastTerm = max(r.Log.LastTerm, r.State.Term)
		}
	case len(r.Damage) > 0:
		source.fail(Unusable, errors.New(r.Damage[0]))
	case r.State == nil || r.State.Index == 0:
		source.fail(Unusable, errors.New("the member has not received any data yet"))
	case dir.Identity.Removed:
		source.markRemoved(r.Name)
	case slices.Contains(r.State.Alarms, "CORRUPT of member "+r.Member):
		source.markAlarmed()
	}
	if dir.LacksLogDisk(vfs.Default) {
		source.lacksLogDisk = true
		source.Problem = fmt.Sprintf("its Raft log is missing from %s: check that the disk of "+
			"--wal-dir is mounted or, for a copy, put the log into %s", dir.Identity.LogDir,
			datadir.LogPath(vfs.Default, path))
	}
	logDir := dir.Identity.LogPath(vfs.Default, path)
	if h, err := historyfile.ReadStopped(vfs.Default, logDir); err == nil {
		source.history = &h
	}
	if r.State != nil && r.Log != nil {
		source.Term, source.Index, source.Revision = r.Log.LastTerm, r.Log.Last, r.State.Revision
		source.starts, source.witness, source.catalog = r.Log.Starts, r.State.Witness,
			r.State.Catalog
		source.witnessVotes, s.Rehearsal = r.State.WitnessVotes, s.Rehearsal || r.State.Rehearsal
		if s.newest == nil || compare(source, s.newest) > 0 {
			s.members, s.newest = r.State.Members, source
		}
	}
	return nil
}

// checkLog reports whether dir may be inspected with the Raft log that is found for it. If not, it
// completes the source or returns an error.
func (s *Survey) checkLog(source *Source, dir *inspect.Directory) (usable bool, _ error) {
	o, isTarget := s.options, dir.Path == s.options.DataDir
	_ = dir.FindLog(source.salvage.LogDir) // inspect.Check reports an unreadable log
	id, foreign := dir.Identity, dir.CheckRead()
	if isTarget {
		foreign = dir.CheckWrite()
	}
	if foreign != nil {
		// The member's own log, wherever it is, may have the newest writes.
		source.Name, source.ID = cmp.Or(id.Name, source.Name), id.Member.String()
		source.foreignLog = true
		source.fail(Unknown, foreign)
		s.sameCluster(fmt.Sprintf("%x", id.Cluster), source)
		return false, nil
	}
	// The original is not always visible from a copy, and an older release has not recorded it.
	if o.Rehearsal && isTarget && id.LogDir != "" && id.LogDir != o.LogDir {
		return false, usage.Errorf("the rehearsal would overwrite the Raft log in %s, which may "+
			"be the original's: copy that directory to the same path on another machine, and "+
			"rehearse there with --wal-dir %[1]s", id.LogDir)
	}
	return true, nil
}

// forceNewAdvice is the remedy for a directory whose Raft log is still in etcd's format.
const forceNewAdvice = "start the other members or, if a majority is lost, start the member " +
	"with the newest data once with --force-new-cluster"

func (s *Survey) addArchive(ctx context.Context) {
	from := s.options.Archive
	source := &Source{Report: Report{Name: ArchiveName, Location: from.String(), State: Restorable}}
	source.isArchive = true // a member can have the same name
	s.Sources = append(s.Sources, source)
	catalog, err := archive.Load(ctx, from)
	if err == nil {
		for _, h := range catalog.Histories {
			s.Highest.Raise(restore.Highest{Revision: int64(h.Until.Label), Index: h.Until.Index})
		}
		// The root's archive shows whether the location is mounted.
		if err = catalog.CheckNewest(); s.logical && catalog.Objects == 0 {
			source.fail(Unusable, err)
			return
		}
	}
	if err != nil {
		source.fail(Unknown, err)
		return
	}
	last := catalog.Last()
	newest, _ := catalog.Newest()
	source.Revision, source.Time = int64(newest.Label), newest.Time
	index, term, err := last.LastEntry(ctx, from)
	if err != nil {
		source.fail(Unknown, err)
	} else if s.sameCluster(last.Group, source) {
		source.Index, source.Term = cmp.Or(uint64(index), uint64(newest.Index)), uint64(term)
	}
}

// isAheadOfQuorum reports whether the archive has a revision that a running quorum lacks. A cluster
// that has bootstrapped again on empty disks has the same ID, but does not continue the archive, so
// its members do not report archiveAhead. With other bootstrap flags, it has another ID.
func (s *Survey) isAheadOfQuorum(ctx context.Context, archived *Source) bool {
	if archived.State != Restorable && !archived.ofOtherCluster {
		return false
	}
	for _, m := range s.members {
		seemsBehind := slices.ContainsFunc(s.Sources, func(source *Source) bool {
			return source.is(m) && source.hasQuorum && source.Revision < archived.Revision
		})
		// A healthy cluster may have archived more writes since the member was queried. The check
		// for a quorum is a linearizable read, after which the member has applied all of them.
		if !seemsBehind || !hasQuorum(ctx, s.options.Peers, m) {
			continue
		}
		for _, u := range m.PeerURLs {
			if p, err := s.options.Peers.Position(ctx, bootstrap.Address{URL: u}); err == nil {
				return p.Revision < archived.Revision
			}
		}
	}
	return false
}
