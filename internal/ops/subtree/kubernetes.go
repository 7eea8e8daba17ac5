package subtree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// An undo must not take back a write of a Kubernetes API server. The old bytes would bypass its
// allocators and its encryption, and its controllers would delete them again. But if a client has
// written directly to the store, the old bytes are the only repair, and the API server may be down.
//
// The history tells the two apart. An API server changes one key in each revision, so a revision
// with several keys is a direct write, and so is whatever follows on the same connection, such as
// the last key of an import. Any other change of an object counts as a write of the API server.

const (
	// maxRevisionLookups limits the revisions that are read again with the keys outside the undo.
	maxRevisionLookups = 16
	// maxProbedPrefixes limits the possible prefixes of API servers that a plan remembers.
	maxProbedPrefixes = 4096
)

const repairWarning = "this restores Kubernetes objects that were changed directly in the store. " +
	"Stop kube-controller-manager until it has finished, because its garbage collector remembers " +
	"deleted owners, and would delete their dependents again"

// objectChange is a planned change of a Kubernetes object.
type objectChange struct {
	kubeobject.Object
	// action is Create also for an object that is terminating and would no longer be.
	action Action
	// revision is the one to which the object would return, or 0 if that is unknown.
	revision int64
}

// objectFinder recognizes Kubernetes objects among changes.
type objectFinder struct {
	source Source
	// hasServer records which prefixes have a Namespace that every API server creates.
	hasServer map[string]bool
}

func (s Source) newObjectFinder() *objectFinder { return &objectFinder{s, make(map[string]bool)} }

// IsKubernetesObject reports whether a Kubernetes API server may have stored a pair.
func (s Source) IsKubernetesObject(ctx context.Context, key string, value []byte) (bool, error) {
	_, isObject, err := s.newObjectFinder().identify(ctx, key, value)
	return isObject, err
}

func (f *objectFinder) identify(
	ctx context.Context, key string, value []byte,
) (_ kubeobject.Object, isObject bool, err error) {
	o, isObject := kubeobject.Identify(key, value, func(etcdPrefix string) bool {
		found, probeErr := f.probe(ctx, etcdPrefix)
		err = cmp.Or(err, probeErr)
		return found
	})
	return o, isObject, err
}

// objectOf returns the object that a change replaces or, if its key is missing, creates. A key that
// now holds anything else was not written by an API server, so restoring it is a repair.
func (f *objectFinder) objectOf(
	ctx context.Context, c Change,
) (_ objectChange, isObject bool, err error) {
	value, action := c.Value, c.Action
	if c.Old != nil {
		value = c.Old.Value
	}
	o, isObject, err := f.identify(ctx, c.Key, value)
	if action == Update && o.IsTerminating {
		action = Create
	}
	return objectChange{Object: o, action: action}, isObject, err
}

// probe reports whether an API server is known to use a prefix.
func (f *objectFinder) probe(ctx context.Context, etcdPrefix string) (bool, error) {
	if found, isKnown := f.hasServer[etcdPrefix]; isKnown {
		return found, nil
	}
	marker := []byte(etcdPrefix + "namespaces/kube-system")
	// The key is as old as its cluster, and the console also shows the history without a quorum.
	resp, err := f.source.KV.Range(ctx,
		&pb.RangeRequest{Key: marker, CountOnly: true, Serializable: true})
	// An application's own user, who may read only its keys, must still be able to undo them.
	if err != nil && !isDenied(err) {
		return false, fmt.Errorf("check for Kubernetes under %q: %w", etcdPrefix, err)
	}
	if len(f.hasServer) == maxProbedPrefixes {
		clear(f.hasServer)
	}
	f.hasServer[etcdPrefix] = resp.GetCount() > 0
	return resp.GetCount() > 0, nil
}

func isDenied(err error) bool {
	return errors.Is(err, auth.ErrPermissionDenied) ||
		errhint.Same(err, rpctypes.ErrGRPCPermissionDenied)
}

// noteObject records a planned change for checkObjects, if it is that of a Kubernetes object.
func (u *undoPlanner) noteObject(ctx context.Context, c Change) error {
	o, isObject, err := u.finder.objectOf(ctx, c)
	if err != nil || !isObject {
		return err
	}
	u.objects[c.Key] = &o
	u.objectBytes += int64(len(c.Key)) + entryOverheadBytes
	return u.source.checkSize(u.objectBytes, o.Resource.EtcdPrefix())
}

// checkObjects returns a *KubernetesError if the undo would take back a write of an API server.
func (u *undoPlanner) checkObjects(ctx context.Context) error {
	if len(u.objects) == 0 {
		return nil
	}
	w := &writerSearch{
		objects: u.objects, undone: u.options.Revert, connections: make(map[string]bool),
	}
	if len(w.undone) == 0 {
		w.undone = Revisions{{u.plan.PastRevision + 1, u.plan.Revision}}
	}
	for _, prefix := range u.plan.Prefixes {
		if err := w.scan(ctx, u.source, prefix); err != nil {
			return err
		}
	}
	isRepair, err := w.isAllDirect(ctx, u.source)
	if err != nil {
		return err
	}
	if isRepair {
		u.plan.Warning = repairWarning
		return nil
	}
	var rejected []objectChange
	for _, o := range u.objects {
		if o.revision != 0 || w.isIncomplete {
			o.revision = cmp.Or(u.plan.PastRevision, o.revision)
			rejected = append(rejected, *o)
		}
	}
	e := newKubernetesError(rejected)
	e.IsWriterUnknown = w.isIncomplete
	if !w.isIncomplete {
		e.Repair = UndoOptions{
			Prefixes: u.plan.Prefixes, SelectsKeys: u.options.SelectsKeys,
			Revert: u.source.Shorten(ctx, u.plan.Prefixes, w.direct),
		}
	}
	return e
}

// writerSearch finds out from the history how the objects of an undo were written. It sets the
// revision of each object that an API server may have written.
type writerSearch struct {
	objects map[string]*objectChange
	undone  Revisions
	// direct has the direct writes of the objects, and connections the addresses of direct writers.
	direct      Revisions
	connections map[string]bool
	// singles has the first changes of objects that seem to be alone in their revisions.
	singles []*keyspb.Change
	// isIncomplete is set if some of the history is not available.
	isIncomplete bool
}

// scan classifies the undone revisions by the keys that they have changed under prefix.
func (w *writerSearch) scan(ctx context.Context, s Source, prefix string) error {
	// first is the first change of the current revision, whose keys may span several responses.
	var first *keyspb.Change
	var keys int
	var hasObject bool
	err := s.Changes(ctx, s.changesIn(prefix, w.undone), func(resp *keyspb.ChangesResponse) error {
		if gap := resp.Gap; gap != nil && w.undone.overlaps(gap.First, gap.Last) {
			w.isIncomplete = true
		}
		for _, c := range resp.Changes {
			if c.Revision != first.GetRevision() {
				w.classify(first, keys, hasObject)
				first, keys, hasObject = proto.CloneOf(c), 0, false
			}
			keys++
			hasObject = hasObject || w.objects[string(c.Key)] != nil
		}
		return nil
	})
	w.classify(first, keys, hasObject)
	if errors.Is(err, ErrNoPast) {
		w.isIncomplete = true
		return nil
	}
	return err
}

// classify records a revision, given its first change and the number of its keys.
func (w *writerSearch) classify(first *keyspb.Change, keys int, hasObject bool) {
	// An expired or revoked lease deletes many keys at once, which does not show a direct write.
	if first == nil || first.Attribution.GetCause() != "" {
		return
	}
	// An address without a port, such as "unix", stands for many connections.
	address := first.Attribution.GetAddress()
	if _, err := netip.ParseAddrPort(address); err == nil && keys > 1 {
		w.connections[address] = true
	}
	switch {
	case !hasObject || !w.undone.Contains(first.Revision):
	case keys > 1 || w.connections[address]:
		w.direct.Add(first.Revision, first.Revision)
	default:
		o := w.objects[string(first.Key)]
		o.revision = cmp.Or(o.revision, first.Revision-1)
		if len(w.singles) <= maxRevisionLookups {
			w.singles = append(w.singles, first)
		}
	}
}

// isAllDirect reports whether no API server has written the objects. An undo can select just one of
// the keys of a revision, so it counts the keys again under the API server's whole prefix.
func (w *writerSearch) isAllDirect(ctx context.Context, s Source) (bool, error) {
	if w.isIncomplete || len(w.singles) > maxRevisionLookups {
		return false, nil
	}
	for _, c := range w.singles {
		prefix := w.objects[string(c.Key)].Resource.EtcdPrefix()
		keys := 0
		err := s.Changes(ctx, s.changesIn(prefix, Revisions{{c.Revision, c.Revision}}),
			func(resp *keyspb.ChangesResponse) error {
				keys += len(resp.Changes)
				return nil
			})
		if isDenied(err) {
			w.isIncomplete = true
			return false, nil
		}
		if err != nil || keys < 2 {
			return false, err
		}
	}
	return true, nil
}

// rejectObjects returns a *KubernetesError if any of the changes is that of a Kubernetes object.
func (s Source) rejectObjects(ctx context.Context, changes []Change) error {
	finder := s.newObjectFinder()
	var rejected []objectChange
	for _, c := range changes {
		o, isObject, err := finder.objectOf(ctx, c)
		if err != nil {
			return err
		}
		if isObject {
			rejected = append(rejected, o)
		}
	}
	if len(rejected) == 0 {
		return nil
	}
	return newKubernetesError(rejected)
}

// warnOfObjects makes an import, a copy or a rename require a confirmation if it changes objects of
// an existing Kubernetes cluster. Filling an unused prefix, as in a migration, is harmless.
func (s Source) warnOfObjects(ctx context.Context, p *Plan) error {
	finder := s.newObjectFinder()
	for _, c := range p.Changes {
		for _, kv := range []*mvccpb.KeyValue{{Key: []byte(c.Key), Value: c.Value}, c.Old, c.From} {
			o, isInUse, err := finder.identify(ctx, string(kv.GetKey()), kv.GetValue())
			if err == nil && isInUse {
				isInUse, err = finder.probe(ctx, o.Resource.EtcdPrefix())
			}
			if err != nil {
				return err
			}
			if !isInUse {
				continue
			}
			if p.Warning != "" {
				p.Warning += "; "
			}
			p.Warning += fmt.Sprintf("this changes Kubernetes objects, such as %q, without the "+
				"API server, which can lose them or keep it from starting; to restore objects, "+
				"use \"kubectl kvorum\" instead", kv.Key)
			p.NeedsConfirmation = true
			return nil
		}
	}
	return nil
}
