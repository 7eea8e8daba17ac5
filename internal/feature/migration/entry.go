package migration

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica/group"
)

// converter converts consecutive entries of etcd's WAL into Kvorum entries with the same index and
// term. An entry that etcd rejects becomes an empty one. The outcome of an entry depends only on
// the entries before it, so it is the same whether or not the entry is committed yet.
type converter struct {
	state       *store.DryRun
	resolver    *etcdapply.Resolver
	members     *etcddir.Membership
	maxLearners int
}

// convert replaces each etcd WAL entry in entries with the equivalent Kvorum entry. The entries
// must start right after the last one applied to the database in opts.Store.
func convert(from *etcddir.Directory, entries []*raftpb.Entry, opts Options) (err error) {
	if len(entries) == 0 {
		return nil
	}
	rules := etcdapply.Options{
		ClusterVersion: from.Version, Version: opts.Rules.Version,
		MinLeaseTTL: opts.Rules.MinLeaseTTL,
	}
	err = from.Database.Leases(func(l etcdsnap.Lease) error {
		rules.PersistsCheckpoints = rules.PersistsCheckpoints || l.RemainingTTL > 0
		return nil
	})
	if err != nil {
		return err
	}
	c := converter{members: from.Membership(), maxLearners: opts.Rules.LearnerLimit(from.Version)}
	if c.state, err = store.OpenDryRun(opts.Store); err != nil {
		return err
	}
	return c.convert(entries, rules)
}

// convert converts the entries in place, and closes c.state.
func (c *converter) convert(entries []*raftpb.Entry, rules etcdapply.Options) (err error) {
	defer func() { err = errors.Join(err, c.state.Close()) }()
	if c.resolver, err = etcdapply.NewResolver(c.state, rules); err != nil {
		return err
	}
	for i, e := range entries {
		entries[i] = &raftpb.Entry{Index: new(e.GetIndex()), Term: new(e.GetTerm())}
		if e.GetType() == raftpb.EntryNormal {
			err = c.request(e, entries[i])
		} else {
			err = c.change(e, entries[i], rules)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// request converts a normal entry.
func (c *converter) request(e, out *raftpb.Entry) error {
	if len(e.GetData()) == 0 {
		return nil // the first entry of a term
	}
	out.Data = new(group.Batch).Encode()
	req, err := etcddir.DecodeRequest(e)
	if err != nil || req == nil {
		return err
	}
	d, err := c.resolver.Resolve(req)
	if err != nil || d.Command == nil {
		return err
	}
	if err := CheckCommand(e, d.Command); err != nil {
		return err
	}
	changed, err := c.state.Apply(group.Index(e.GetIndex()), d.Command)
	if err != nil {
		return err
	}
	if d.Ambiguous != nil && changed {
		return fmt.Errorf("entry %d (%s): %w", e.GetIndex(), command.Describe(d.Command),
			requireVersion(d.Ambiguous))
	}
	out.Data = (&group.Batch{Commands: [][]byte{d.Command}}).Encode()
	return nil
}

// requireVersion adds the remedy to an error that wraps etcdapply.ErrAmbiguous.
func requireVersion(err error) error {
	return fmt.Errorf("%w: set KVORUM_ETCD_VERSION to the version that \"etcd --version\" prints "+
		"for the replaced binary, such as KVORUM_ETCD_VERSION=3.5.21, and retry", err)
}

// CheckCommand rejects the command for a request that etcd applies and the store would reject.
func CheckCommand(e *raftpb.Entry, data []byte) error {
	_, err := command.NewReader().Read(data)
	if err != nil && !errors.Is(err, lease.ErrTTLTooLarge) { // etcd rejects such a TTL too
		return fmt.Errorf("%w: WAL entry %d (%s): %w: start etcd on this directory, stop it with "+
			"SIGTERM so that it applies its WAL, and retry", etcddir.ErrUnsupported, e.GetIndex(),
			command.Describe(data), err)
	}
	return nil
}

// change converts a membership change.
func (c *converter) change(e, out *raftpb.Entry, rules etcdapply.Options) error {
	change, err := etcddir.DecodeChange(e)
	if err != nil {
		return err
	}
	r, err := ApplyChange(c.members, change, c.maxLearners, rules)
	if err != nil && !errors.Is(err, etcdapply.ErrAmbiguous) { // etcd has left the cluster
		return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
	}
	if r == nil {
		out.Data = new(group.Batch).Encode()
		return nil
	}
	out.Type = raftpb.EntryConfChangeV2.Enum()
	out.Data, err = group.ProposedChange{Reconfiguration: *r}.Encode()
	return err
}

// ApplyChange applies a membership change to members and returns its equivalent, or nil if etcd
// rejects the change.
//
// A learner that etcd lists as a voter becomes a learner with AutoPromote, which has the same
// meaning until the cutover. If that depends on an unknown patch release, ApplyChange keeps the
// learner flag, and returns an error that wraps etcdapply.ErrAmbiguous along with the result.
func ApplyChange(
	members *etcddir.Membership, change etcddir.Change, maxLearners int, rules etcdapply.Options,
) (_ *group.Reconfiguration, ambiguous error) {
	if !members.Apply(change, maxLearners) {
		return nil, nil
	}
	if change.OmitsLearnerFlag && members.ListsAsLearner(change.ID) {
		switch clears, err := etcdapply.UpdateClearsLearnerFlag(rules); {
		case errors.Is(err, etcdapply.ErrAmbiguous):
			ambiguous = requireVersion(err)
		case err != nil:
			return nil, err
		case clears:
			members.ListAsVoter(change.ID)
		}
	}
	config := new(group.Reconfiguration)
	var table store.MemberChange
	ids := []group.MemberID{group.MemberID(change.ID)}
	rows := []store.Member{memberOf(change.Member)}
	switch {
	case change.Kind == raftpb.ConfChangeRemoveNode:
		config.Remove = ids
	case change.Kind == raftpb.ConfChangeUpdateNode:
		rows[0].AutoPromote = !members.ListsAsLearner(change.ID) // ignored for a voter
		table.Set = rows
	case change.Promote:
		config.Add, table.Promote = ids, true
	case change.Member.IsLearner:
		config.Learn, table.New = ids, rows
	default:
		config.Add, table.New = ids, rows
	}
	config.Context = store.EncodeMemberChange(table)
	return config, ambiguous
}

func memberOf(m etcdsnap.Member) store.Member {
	return store.Member{
		ID: group.MemberID(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
		IsLearner: m.IsLearner,
	}
}
