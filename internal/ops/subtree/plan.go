package subtree

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// These errors are returned, wrapped, if a change cannot be planned.
var (
	// ErrInvalid indicates that the arguments are invalid, regardless of the stored keys.
	ErrInvalid = errors.New("invalid prefix")
	// ErrEmpty indicates that there is nothing to copy or rename.
	ErrEmpty = errors.New("no key has the prefix")
	// ErrExists indicates that a copy or rename would overwrite keys.
	ErrExists = errors.New("the destination is not empty")
	// ErrLeased indicates that a rename could keep the holder of a lease from renewing it.
	ErrLeased = errors.New("a lease can be renewed only by a user who may write all of its keys")
)

// Action is the effect of a change on its key.
type Action string

// The actions of a Change.
const (
	Create Action = "create"
	Update Action = "update"
	Delete Action = "delete"
)

// Change is a planned write.
type Change struct {
	Action Action
	Key    string
	// Old is the current state of Key, or nil if it does not exist.
	Old *mvccpb.KeyValue
	// Value and Lease are the new state of Key, unless it is deleted.
	Value []byte
	Lease int64
	// From, if set, is the source of a rename. The transaction that writes Key also deletes it.
	From *mvccpb.KeyValue
}

// HasLease reports whether the key has a lease before or after the change.
func (c Change) HasLease() bool { return c.Lease != 0 || c.Old.GetLease() != 0 }

// Plan lists the changes that an import, copy, rename or undo requires.
type Plan struct {
	// Revision is the revision at which the keys were compared.
	Revision int64
	// PastRevision is the revision of the moment in a diff, or to which an undo returns.
	PastRevision int64
	// Prefixes covers the keys that change. SelectsKeys is as in UndoOptions.
	Prefixes    []string
	SelectsKeys bool
	// Unmatched lists the Prefixes of an undo that select no key, now or at its moment.
	Unmatched []string
	// Changes is sorted by key.
	Changes []Change
	// Unchanged is the number of keys that already have the required value.
	Unchanged int
	// Leased is the number of keys that were omitted because they have a lease.
	Leased int
	// Skipped lists the keys that an undo leaves as they are, although they differ.
	Skipped []Skipped
	// Warning describes a likely mistake in a plan that is valid, or is empty.
	Warning string
	// NeedsConfirmation is set if that mistake would delete or overwrite keys, or leave the keys
	// that an import is meant to update unchanged.
	NeedsConfirmation bool
}

// Count returns the number of changes with the given action.
func (p *Plan) Count(action Action) (n int) {
	for _, c := range p.Changes {
		if c.Action == action {
			n++
		}
	}
	return n
}

// PlanImport plans to write the entries of f under f.Prefix. With prune, it also deletes the other
// keys under the prefix, except for keys with a lease, which an export omits. An updated key keeps
// its lease.
func (s Source) PlanImport(ctx context.Context, f File, prune bool) (*Plan, error) {
	if prune && f.Prefix == "" {
		return nil, fmt.Errorf("%w: deleting the keys that are not in the file requires a prefix",
			ErrInvalid)
	}
	if f.Prefix == "" && f.needsPrefix != nil {
		return nil, &SyntaxError{f.needsPrefix}
	}
	keys := make([]string, len(f.Entries))
	for i, e := range f.Entries {
		if keys[i] = f.Prefix + e.Key; keys[i] == "" {
			return nil, fmt.Errorf("%w: the file has an empty key, which requires a prefix",
				ErrInvalid)
		}
	}
	p := &Plan{Leased: f.Leased, Prefixes: []string{f.Prefix}}
	if f.Prefix == "" && len(keys) > 0 {
		p.Prefixes[0] = commonParent(slices.Min(keys), slices.Max(keys))
	}
	var kvs []*mvccpb.KeyValue
	var err error
	if prune {
		kvs, p.Revision, err = s.read(ctx, f.Prefix, Moment{})
	} else {
		kvs, p.Revision, err = s.readKeys(ctx, keys, 0)
	}
	if err != nil {
		return nil, err
	}
	existing := byKey(kvs)
	for i, e := range f.Entries {
		key := keys[i]
		old := existing[key]
		delete(existing, key)
		p.put(Change{Key: key, Old: old, Value: e.Value, Lease: old.GetLease()})
	}
	for key, old := range existing {
		if old.Lease == 0 {
			p.Changes = append(p.Changes, Change{Action: Delete, Key: key, Old: old})
		}
	}
	slices.SortFunc(p.Changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	p.Warning = importWarning(f, p)
	p.NeedsConfirmation = p.Warning != ""
	return p, s.warnOfObjects(ctx, p)
}

// commonParent returns the longest prefix of two keys that ends with a slash, or "".
func commonParent(a, b string) string {
	for !strings.HasPrefix(b, a) {
		a = a[:len(a)-1]
	}
	return a[:strings.LastIndex(a, "/")+1]
}

func importWarning(f File, p *Plan) string {
	deleted := p.Count(Delete)
	isOutside := func(e Entry) bool { return !strings.HasPrefix(e.Key, f.Prefix) }
	switch {
	case len(f.Entries) == 0 && deleted > 0:
		return fmt.Sprintf("the file has no keys, so the import only deletes %s under %q",
			textutil.Pluralize(deleted, "key"), f.Prefix)
	case len(f.Prefix) > 1 && p.Count(Create) > 0 && !slices.ContainsFunc(f.Entries, isOutside):
		return fmt.Sprintf("the keys in the file already start with the prefix, so %q becomes %q",
			f.Entries[0].Key, f.Prefix+f.Entries[0].Key)
	}
	hasSlash := slices.ContainsFunc(f.Entries, func(e Entry) bool { return isBelow(e.Key) })
	hasOther := slices.ContainsFunc(f.Entries, func(e Entry) bool { return isSibling(e.Key) })
	for _, c := range p.Changes {
		if c.Action == Delete && hasSlash && !hasOther && endsInWord(f.Prefix) &&
			isSibling(c.Key[len(f.Prefix):]) {
			return siblingWarning(f.Prefix, c.Key)
		}
	}
	// This is the usual result of a truncated file, and of an empty variable in "$APP/".
	if deleted > len(f.Entries) {
		return fmt.Sprintf("the import deletes %s under %q, but the file has only %d; check that "+
			"the file is complete and that the prefix is right",
			textutil.Pluralize(deleted, "key"), f.Prefix, len(f.Entries))
	}
	return ""
}

// isBelow and isSibling classify the rest of a key after a prefix without a final slash. For the
// prefix /app, the key /app/x is below it, and /apple is a sibling.
func isBelow(rest string) bool   { return strings.HasPrefix(rest, "/") }
func isSibling(rest string) bool { return rest != "" && !isBelow(rest) }

func siblingWarning(prefix, key string) string {
	return fmt.Sprintf("the prefix %q also selects %q; to exclude such keys, use %q", prefix, key,
		prefix+"/")
}

// CopyOptions describes a copy or a rename.
type CopyOptions struct {
	// From and To are the source and destination prefixes. Neither may contain the other.
	From, To string
	// Rename deletes the source keys.
	Rename bool
	// Overwrite allows replacing destination keys that have another value or lease.
	Overwrite bool
	// KeepLeases attaches the new keys to their sources' leases without checking the holders.
	KeepLeases bool
}

// PlanCopy plans to copy or rename a subtree. The new keys have the leases of their sources.
//
// If that could make a lease expire, a copy omits the keys of that lease, and a rename fails; see
// endangeredLeases.
func (s Source) PlanCopy(ctx context.Context, o CopyOptions) (*Plan, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	sources, revision, err := s.read(ctx, o.From, Moment{})
	if err != nil {
		return nil, err
	}
	if len(sources) == 0 {
		return nil, fmt.Errorf("%w %q", ErrEmpty, o.From)
	}
	endangered, err := s.endangeredLeases(ctx, sources, o)
	if err != nil {
		return nil, err
	}
	p := &Plan{Revision: revision, Prefixes: []string{o.To}}
	if o.Rename {
		p.Prefixes = append(p.Prefixes, o.From)
	}
	find := func(is func(string) bool) int {
		return slices.IndexFunc(sources,
			func(kv *mvccpb.KeyValue) bool { return is(string(kv.Key[len(o.From):])) })
	}
	if i := find(isSibling); endsInWord(o.From) && i >= 0 && find(isBelow) >= 0 {
		p.Warning = siblingWarning(o.From, string(sources[i].Key))
	}
	isEndangered := func(kv *mvccpb.KeyValue) bool { return endangered[kv.Lease] }
	if i := slices.IndexFunc(sources, isEndangered); i >= 0 {
		if o.Rename {
			return nil, fmt.Errorf("renaming %q could make its lease expire: %w", sources[i].Key,
				ErrLeased)
		}
		total := len(sources)
		sources = slices.DeleteFunc(sources, isEndangered)
		p.Leased = total - len(sources)
	}
	keys := make([]string, len(sources))
	for i, kv := range sources {
		keys[i] = o.destination(kv)
	}
	targets, _, err := s.readKeys(ctx, keys, revision)
	if err != nil {
		return nil, err
	}
	existing := byKey(targets)
	for i, kv := range sources {
		key := keys[i]
		c := Change{Key: key, Old: existing[key], Value: kv.Value, Lease: kv.Lease}
		if o.Rename {
			c.From = kv
		}
		p.put(c)
	}
	conflicts := slices.DeleteFunc(slices.Clone(p.Changes),
		func(c Change) bool { return c.Old == nil || c.matchesOld() })
	if len(conflicts) > 0 && !o.Overwrite {
		return nil, fmt.Errorf("%w: %s would be overwritten, starting with %q", ErrExists,
			textutil.Pluralize(len(conflicts), "key"), conflicts[0].Key)
	}
	p.NeedsConfirmation = p.Warning != "" && (o.Rename || len(conflicts) > 0)
	return p, s.warnOfObjects(ctx, p)
}

func (o CopyOptions) destination(source *mvccpb.KeyValue) string {
	return o.To + string(source.Key[len(o.From):])
}

func (o CopyOptions) validate() error {
	if err := checkSlashes(o.From, o.To); err != nil {
		return err
	}
	if strings.HasPrefix(o.From, o.To) || strings.HasPrefix(o.To, o.From) {
		return fmt.Errorf("%w: %q and %q overlap; end both with a separator such as a slash, or "+
			"use a temporary prefix to move keys within a subtree", ErrInvalid, o.From, o.To)
	}
	return nil
}

// SetPrefix replaces the prefix under which the file is imported. The output of etcdctl has
// complete keys, so for it the prefix only selects the keys to prune.
func (f *File) SetPrefix(prefix string) error {
	outside := slices.IndexFunc(f.Entries,
		func(e Entry) bool { return !strings.HasPrefix(e.Key, prefix) })
	switch {
	case f.absolute && outside >= 0:
		return fmt.Errorf("%w: the file has complete keys, and %q does not start with %q; import "+
			"it without a prefix, and then rename the keys", ErrInvalid, f.Entries[outside].Key,
			prefix)
	case f.absolute:
		for i, e := range f.Entries {
			f.Entries[i].Key = e.Key[len(prefix):]
		}
		f.Prefix, f.absolute = prefix, false
		return nil
	case f.hasPrefixKey && slices.ContainsFunc(f.Entries, func(e Entry) bool {
		return isPrefixField(e.Key) && string(e.Value) == strings.TrimSuffix(prefix, "/")
	}):
		return &SyntaxError{f.needsPrefix}
	case f.Prefix == "" && outside < 0 && len(f.Entries) > 0 && len(prefix) > 1 &&
		strings.Contains(prefix+f.Entries[0].Key, "//"+prefix[1:]):
		return fmt.Errorf("%w: the key %q would become %q; omit the prefix, or remove it from the "+
			"keys in the file", ErrInvalid, f.Entries[0].Key, prefix+f.Entries[0].Key)
	}
	if err := checkSlashes(f.Prefix, prefix); err != nil {
		return err
	}
	// A plain mapping has no prefix to compare with, but /app and the key port would give /appport.
	if f.Prefix == "" && endsInWord(prefix) {
		for _, e := range f.Entries {
			if r, _ := utf8.DecodeRuneInString(e.Key); isWordRune(r) {
				return fmt.Errorf("%w: the key %q would become %q; end the prefix with a "+
					"separator, such as %q", ErrInvalid, e.Key, prefix+e.Key, prefix+"/")
			}
		}
	}
	f.Prefix = prefix
	return nil
}

// checkSlashes rejects a forgotten final slash: replacing /a/ with /b would turn /a/x into /bx.
func checkSlashes(from, to string) error {
	if strings.HasSuffix(from, "/") && endsInWord(to) ||
		strings.HasSuffix(to, "/") && endsInWord(from) {
		return fmt.Errorf("%w: only one of %q and %q ends with a slash; end both with a slash",
			ErrInvalid, from, to)
	}
	return nil
}

func endsInWord(s string) bool {
	r, _ := utf8.DecodeLastRuneInString(s)
	return isWordRune(r)
}

func isWordRune(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// put adds a change that writes c.Key, unless it would have no effect.
func (p *Plan) put(c Change) {
	switch {
	case c.Old == nil:
		c.Action = Create
	case c.matchesOld() && c.From == nil:
		p.Unchanged++
		return
	default:
		c.Action = Update
	}
	p.Changes = append(p.Changes, c)
}

func (c Change) matchesOld() bool {
	return bytes.Equal(c.Old.Value, c.Value) && c.Old.Lease == c.Lease
}

// addTo appends the change and its preconditions to txn.
func (c Change) addTo(txn *pb.TxnRequest) {
	remove := func(key []byte) {
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: key},
		}})
	}
	if c.From != nil {
		txn.Compare = append(txn.Compare, modifiedAt(c.From.Key, c.From.ModRevision))
		remove(c.From.Key)
	}
	key := []byte(c.Key)
	txn.Compare = append(txn.Compare, modifiedAt(key, c.Old.GetModRevision()))
	if c.Action == Delete {
		remove(key)
		return
	}
	txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: key, Value: c.Value, Lease: c.Lease},
	}})
}

func modifiedAt(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
	}
}

func byKey(kvs []*mvccpb.KeyValue) map[string]*mvccpb.KeyValue {
	out := make(map[string]*mvccpb.KeyValue, len(kvs))
	for _, kv := range kvs {
		out[string(kv.Key)] = kv
	}
	return out
}
