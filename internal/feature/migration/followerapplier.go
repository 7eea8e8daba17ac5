package migration

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// maxWriteBytes is the size of the commands at which a write to the store is issued.
const maxWriteBytes = 2 << 20

// applier applies etcd's entries to the store, with the results that they have in etcd. It is not
// safe for concurrent use.
type applier struct {
	store *store.Store
	self  group.MemberID
	// rules returns the current rules. If wait is set, it first waits for a while to learn etcd's
	// exact version.
	rules func(wait bool) Rules
	// v2 is maintained by Follower.execute.
	v2 etcddir.V2Data

	resolver *etcdapply.Resolver
	options  etcdapply.Options // of resolver

	// The other fields describe the current job. batch holds the entries that have not been written
	// yet, and pos is the position after them.
	batch      []group.Entry
	batchBytes int
	waiting    []localEntry
	pos        group.Position
	result     jobResult
	err        error // of a write
}

// localEntry is an entry of the batch whose result may be awaited by this member.
type localEntry struct {
	outcome
	at         int // index in the batch
	failedRead [2]error
}

// apply applies the entries of a job. After an error, the store must not apply further entries.
func (a *applier) apply(j job) (jobResult, error) {
	a.pos, a.result = a.store.Position(), jobResult{job: j}
	for _, e := range j.entries {
		index, isChange := group.Index(e.GetIndex()), e.GetType() != raftpb.EntryNormal
		var err error
		switch {
		case index <= a.pos.Index && isChange:
			a.result.changes = append(a.result.changes, appliedChange{index: index})
		case index <= a.pos.Index: // a database from etcd can be ahead of its snapshot index
		case index != a.pos.Index+1:
			err = fmt.Errorf("%w: it does not follow entry %d", replica.ErrBroken, a.pos.Index)
		case isChange:
			err = a.change(e)
		default:
			err = a.request(e)
		}
		if err = errors.Join(err, a.err); err != nil {
			return a.result, fmt.Errorf("failed to apply entry %d of etcd's log: %w", index, err)
		}
	}
	a.write()
	a.result.position = a.pos
	return a.result, a.err
}

// request adds a normal entry to the batch.
func (a *applier) request(e *raftpb.Entry) error {
	req, err := etcddir.DecodeRequest(e)
	if err != nil {
		return err
	}
	if req == nil {
		a.add(e, group.Entry{})
		return nil
	}
	if set := req.ClusterMemberAttrSet; set != nil {
		if err := a.checkPublisher(group.MemberID(set.GetMember_ID())); err != nil {
			return err
		}
	}
	own := outcome{id: req.GetHeader().GetID(), data: e.GetData()}
	local := isOwnID(a.self, own.id)
	d, err := a.resolve(req, local)
	if err != nil {
		return err
	}
	if d.Command == nil {
		if local {
			own.result = &store.Result{Err: cmp.Or(d.Rejection, store.ErrInvalidRequest)}
			a.result.outcomes = append(a.result.outcomes, own)
		}
		a.add(e, group.Entry{})
		return nil
	}
	if err := CheckCommand(e, d.Command); err != nil {
		return err
	}
	if local {
		a.waiting = append(a.waiting, localEntry{own, len(a.batch), d.FailedRead})
	}
	a.add(e, group.Entry{Commands: [][]byte{d.Command}, Local: local})
	// The resolver reads users, alarms and the cluster version from the store.
	changesRules := req.Put == nil && req.DeleteRange == nil && req.Txn == nil &&
		req.LeaseGrant == nil && req.LeaseRevoke == nil
	if a.batchBytes += len(d.Command); changesRules || a.batchBytes >= maxWriteBytes {
		a.write()
	}
	return nil
}

// resolve returns etcd's decision on a request. It fails rather than guess.
func (a *applier) resolve(req *pb.InternalRaftRequest, local bool) (d etcdapply.Decision, _ error) {
	for _, wait := range []bool{false, true} {
		var err error
		options := a.rules(wait).ForFollower(a.store)
		if a.resolver == nil || options != a.options {
			if a.resolver, err = etcdapply.NewResolver(liveState{a}, options); err != nil {
				return d, err
			}
			a.options = options
		}
		if local {
			d, err = a.resolver.ResolveWithReads(req, liveState{a}.checkRevision)
		} else {
			d, err = a.resolver.Resolve(req)
		}
		if err != nil || d.Ambiguous == nil {
			return d, err
		}
	}
	return d, fmt.Errorf("%w: no etcd member has reported its version: set KVORUM_ETCD_VERSION to "+
		"the version that \"etcd --version\" prints for the replaced binary, such as "+
		"KVORUM_ETCD_VERSION=3.5.21, and restart", d.Ambiguous)
}

// change applies a membership change.
func (a *applier) change(e *raftpb.Entry) error {
	change, err := etcddir.DecodeChange(e)
	raw := new(raftpb.ConfChange)
	if err := errors.Join(err, proto.Unmarshal(e.GetData(), raw)); err != nil {
		return err
	}
	a.write()
	r, err := a.resolveChange(change, false)
	if errors.Is(err, etcdapply.ErrAmbiguous) {
		r, err = a.resolveChange(change, true)
	}
	if err != nil {
		return err
	}
	result, entry := new(store.Result), group.Entry{}
	if r != nil {
		entry.Config = &group.ConfigChange{
			Before: a.pos.Config, Config: reconfigure(a.pos.Config, *r), Change: *r,
		}
		a.pos.Config = entry.Config.Config
		a.result.changes = append(a.result.changes, appliedChange{group.Index(e.GetIndex()), raw})
	} else {
		result.Err = rejectionOf(change, a.store.MemberTable())
	}
	a.add(e, entry)
	a.write()
	a.result.outcomes = append(a.result.outcomes, outcome{raw.GetId(), e.GetData(), result})
	return nil
}

// resolveChange returns the equivalent of a membership change, or nil if etcd rejects it.
func (a *applier) resolveChange(change etcddir.Change, wait bool) (*group.Reconfiguration, error) {
	rules := a.rules(wait)
	options := rules.ForFollower(a.store)
	return ApplyChange(Membership(a.store), change,
		rules.LearnerLimit(options.ClusterVersion), options)
}

// checkPublisher fails if a member that was never added publishes its attributes. The other members
// have then accepted a change that this one rejected, and it would miscount the quorum. etcd panics
// in the same situation.
func (a *applier) checkPublisher(id group.MemberID) error {
	table := a.store.MemberTable()
	if _, exists := table.Lookup(id); exists || table.Removed(id) {
		return nil
	}
	return fmt.Errorf("%w: member %s has started, but is missing from this member's list, most "+
		"likely because --max-learners is lower than etcd's: remove this member from the cluster, "+
		"and add it back with an empty data directory and etcd's --max-learners",
		replica.ErrBroken, id)
}

// reconfigure returns the configuration after a change of at most one member.
func reconfigure(c group.Configuration, r group.Reconfiguration) group.Configuration {
	changed := slices.Concat(r.Add, r.Learn, r.Remove)
	with := func(ids, added []group.MemberID) []group.MemberID {
		kept := slices.DeleteFunc(slices.Clone(ids), func(id group.MemberID) bool {
			return slices.Contains(changed, id)
		})
		return slices.Sorted(slices.Values(append(kept, added...)))
	}
	return group.Configuration{Voters: with(c.Voters, r.Add), Learners: with(c.Learners, r.Learn)}
}

// rejectionOf returns the error for a membership change that etcd rejects.
func rejectionOf(c etcddir.Change, table store.MemberTable) error {
	id := group.MemberID(c.ID)
	_, exists := table.Lookup(id)
	adds := !c.Promote && c.Kind != raftpb.ConfChangeRemoveNode &&
		c.Kind != raftpb.ConfChangeUpdateNode
	switch {
	case table.Removed(id):
		return store.ErrMemberRemoved
	case adds && exists:
		return store.ErrMemberExists
	case !adds && !exists:
		return store.ErrMemberNotFound
	case c.Promote:
		return store.ErrMemberNotLearner
	}
	for _, m := range table.Rows {
		for _, url := range m.PeerURLs {
			if m.ID != id && slices.Contains(c.Member.PeerURLs, url) {
				return store.ErrPeerURLExists
			}
		}
	}
	return store.ErrTooManyLearners
}

// add appends the converted form of e to the batch.
func (a *applier) add(e *raftpb.Entry, entry group.Entry) {
	entry.Index, entry.Term = group.Index(e.GetIndex()), group.Term(e.GetTerm())
	a.pos.Index, a.pos.Term = entry.Index, entry.Term
	a.batch = append(a.batch, entry)
}

// write applies the batch to the store. An error is recorded in a.err.
func (a *applier) write() {
	if len(a.batch) == 0 || a.err != nil {
		return
	}
	if err := a.store.Apply(a.batch, a.pos); err != nil {
		a.err = fmt.Errorf("%w: %w", replica.ErrBroken, err)
		return
	}
	for _, l := range a.waiting {
		result := a.batch[l.at].Results[0].(*store.Result)
		if txn, ok := result.Response.(*pb.TxnResponse); ok {
			err := l.failedRead[1]
			if txn.Succeeded {
				err = l.failedRead[0]
			}
			if err != nil { // not wrapped, because it would be reported as a rejection
				result = &store.Result{Err: fmt.Errorf("%w: the transaction was applied, but a "+
					"read in it failed: %v", replica.ErrUnknown, err)}
			}
		}
		l.result = result
		a.result.outcomes = append(a.result.outcomes, l.outcome)
	}
	a.batch, a.waiting, a.batchBytes = nil, nil, 0
}

// liveState implements etcdapply.State. The methods that depend on keys first write the batch.
type liveState struct{ a *applier }

func (s liveState) Auth() *auth.State { return s.a.store.Auth() }

func (s liveState) Alarms(kind pb.AlarmType) []*pb.AlarmMember { return s.a.store.Alarms(kind) }

func (s liveState) Compacted() bool { return s.a.store.CompactRevision() > 0 }

func (s liveState) AttachedKeys(lease int64) []string {
	s.a.write()
	return s.a.store.AttachedKeys(lease)
}

func (s liveState) checkRevision(revision int64) error {
	s.a.write()
	switch {
	case revision > s.a.store.Revision():
		return store.ErrFutureRev
	case revision < s.a.store.CompactRevision():
		return store.ErrCompacted
	}
	return nil
}
