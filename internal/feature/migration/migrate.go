package migration

import (
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// appendBytes is the approximate size of one append to the Raft log.
const appendBytes = 4 << 20

// Options configures Migrate. The directories of the store and the Raft log must be empty.
type Options struct {
	Store store.Options
	Log   raftlog.Options
	// Rules describes how etcd applies the entries in its WAL.
	Rules Rules
	// Progress, if not nil, is called periodically with the number of key revisions migrated.
	Progress func(changes int64)
}

// Rules holds the etcd settings that affect the outcome of a log entry. As in etcd, they must be
// the same on all members.
type Rules struct {
	// MinLeaseTTL is the minimum lease TTL in seconds. Shorter TTLs are raised to it.
	MinLeaseTTL int64
	// MaxLearners is the maximum number of learners. 0 means no limit.
	MaxLearners int
	// Version is etcd's exact version, such as "3.5.21", or "" if it is unknown. It is required
	// only for a log entry whose outcome differs between patch releases.
	Version string
}

// LearnerLimit returns the maximum number of learners at a cluster version, or 0 for no limit.
func (r Rules) LearnerLimit(clusterVersion string) int {
	if strings.HasPrefix(clusterVersion, "3.5.") || strings.HasPrefix(clusterVersion, "3.4.") {
		return 1 // not configurable in these versions
	}
	return r.MaxLearners
}

// Result describes a completed migration.
type Result struct {
	Contents
	// Revision and Index are the latest revision and the applied index of etcd's database.
	Revision int64
	Index    uint64
	// Last is the last entry in the Raft log. It is at least Index.
	Last    uint64
	Members int
	// DroppedQuotas lists the prefixes whose quotas were not migrated. etcd's database holds quotas
	// if it was restored from a snapshot of Kvorum.
	DroppedQuotas []string
}

// Migrate creates the database and the Raft log from an etcd data directory. After an error, the
// caller must discard both.
func Migrate(from *etcddir.Directory, opts Options) (*Result, error) {
	if err := from.CheckContents(); err != nil {
		return nil, fmt.Errorf("cannot migrate the etcd data directory %s: %w", from.Path, err)
	}
	t := &migrator{from: from, opts: opts}
	t.result.Index, t.result.Members = from.Index, len(from.Members)
	if err := t.createDatabase(); err != nil {
		return nil, fmt.Errorf("failed to migrate etcd's database in %s: %w", from.Path, err)
	}
	if err := t.createLog(); err != nil {
		return nil, fmt.Errorf("failed to replay etcd's WAL in %s: %w", from.WAL, err)
	}
	return &t.result, nil
}

type migrator struct {
	from   *etcddir.Directory
	opts   Options
	result Result
	// following is set for a rolling migration. live, if set, is the open store whose database is
	// replaced.
	following bool
	live      *store.Store
}

// createDatabase creates the database at the applied index of etcd's database.
func (t *migrator) createDatabase() error {
	head, err := t.from.Database.Head()
	if err != nil {
		return err
	}
	info, err := t.migrationInfo()
	if err != nil {
		return err
	}
	features, err := t.from.Database.Features()
	if err != nil {
		return err
	}
	for _, q := range features.Quotas {
		t.result.DroppedQuotas = append(t.result.DroppedQuotas, string(q.Prefix))
	}
	pos := group.Position{Index: info.Index, Term: group.Term(t.from.Term)}
	var members []store.Member
	listed := t.from.Membership()
	for _, m := range t.from.Members {
		row := memberOf(m)
		row.AutoPromote = t.following && m.IsLearner && !listed.ListsAsLearner(m.ID)
		members = append(members, row)
		if m.IsLearner {
			pos.Config.Learners = append(pos.Config.Learners, group.MemberID(m.ID))
		} else {
			pos.Config.Voters = append(pos.Config.Voters, group.MemberID(m.ID))
		}
	}
	compacted := max(head.ScheduledCompact, head.FinishedCompact)
	pruned := head.FinishedCompact == compacted
	populate := func(into *store.Import) error {
		if err := into.MarkMigrated(info); err != nil {
			return err
		}
		// etcd 3.5 may or may not store lease checkpoints, and the members of a rolling migration
		// must agree on them. A lease without a checkpoint only expires later.
		t.result.Contents, err = fill(into, t.from.Database, fillOptions{
			progress:        t.opts.Progress,
			dropCheckpoints: t.following && etcdapply.PredatesCheckpoints(info.Version),
		})
		return err
	}
	var into *store.Import
	if t.live != nil {
		into, err = t.live.InstallFrom(pos, members, compacted, pruned, populate)
	} else {
		into, err = store.CreateFrom(t.opts.Store, pos, members, compacted, pruned, populate)
	}
	if err != nil {
		return err
	}
	t.result.Revision = into.Revision()
	return nil
}

func (t *migrator) migrationInfo() (store.MigrationInfo, error) {
	o := store.MigrationInfo{Index: group.Index(t.from.Index)}
	version, err1 := t.from.Database.ClusterVersion()
	alarms, err2 := t.from.Database.Alarms()
	target, err3 := t.from.Database.DowngradeTarget()
	o.Version, o.Downgrade = version, store.Downgrade{Enabled: target != "", Target: target}
	for _, a := range alarms {
		o.Alarms = append(o.Alarms, store.Alarm{Member: group.MemberID(a.MemberID), Type: a.Alarm})
	}
	for _, id := range t.from.Removed {
		o.Removed = append(o.Removed, group.MemberID(id))
	}
	return o, errors.Join(err1, err2, err3)
}

// createLog writes the Raft log, starting after the applied index of etcd's database. The outcome
// of an earlier entry cannot be determined without the state before it, so a member that lacks such
// an entry receives a snapshot, which holds etcd's own result.
func (t *migrator) createLog() error {
	from := t.from
	entries, err := from.Tail()
	if err != nil {
		return err
	}
	if err := convert(from, entries, t.opts); err != nil {
		return err
	}
	t.result.Last = from.Index + uint64(len(entries))
	base := raftlog.Snapshot{Index: group.Index(from.Index), Term: group.Term(from.Term)}
	log, err := raftlog.Create(t.opts.Log, base)
	if err != nil {
		return err
	}
	return fillLog(log, base, entries,
		&raftpb.HardState{Term: &from.Log.Term, Vote: &from.Log.Vote, Commit: &from.Log.Commit})
}

// fillLog makes an empty Raft log start after base, with converted entries and etcd's hard state.
// It closes the log, which syncs it.
func fillLog(
	log *raftlog.Log, base raftlog.Snapshot, entries []*raftpb.Entry, etcd *raftpb.HardState,
) error {
	index := uint64(base.Index)
	last := index + uint64(len(entries))
	// Preserve etcd's commit index, so that a committed membership change that is not yet in the
	// database can take effect without a quorum of the previous members.
	hard := &raftpb.HardState{Term: new(max(etcd.GetTerm(), uint64(base.Term))), Commit: &index}
	if hard.GetTerm() == etcd.GetTerm() {
		hard.Vote = new(etcd.GetVote())
	}
	first := raftlog.Batch{HardState: proto.CloneOf(hard)}
	if log.Snapshot().Index != base.Index {
		first.Snapshot = &base
	}
	err := log.Append(first)
	for len(entries) > 0 && err == nil {
		n := 0
		for size := 0; n < len(entries) && size < appendBytes; n++ {
			size += len(entries[n].GetData())
		}
		err, entries = log.Append(raftlog.Batch{Entries: entries[:n]}), entries[n:]
	}
	if err == nil {
		hard.Commit = new(max(index, min(etcd.GetCommit(), last)))
		err = log.Append(raftlog.Batch{HardState: hard})
	}
	return errors.Join(err, log.Close())
}
