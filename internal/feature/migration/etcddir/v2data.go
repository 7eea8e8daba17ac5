package etcddir

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
)

// V2Data tracks the keys, users and roles of etcd's v2 API, which Kvorum does not store. It does
// not track the v2 store's indexes, so it keeps a key if a request may have left the key in place.
type V2Data map[string]v2Key

// v2Key describes a key that may exist.
type v2Key struct {
	expires int64  // the latest possible expiry time, in Unix nanoseconds
	value   string // "" if it is empty or unknown; no request can compare with ""
}

const never = math.MaxInt64

// V2Data returns the contents of the v2 store after the entry at index.
func (d *Directory) V2Data(index uint64) (V2Data, error) {
	keys, after := V2Data{}, uint64(0)
	if d.v2 != nil {
		keys.add("", d.v2.root)
		after = d.v2.index
	}
	for _, e := range d.Log.history.cluster {
		if e.GetIndex() <= after || e.GetIndex() > index || e.GetType() != raftpb.EntryNormal {
			continue
		}
		r, err := decodeV2Request(e.GetData())
		if err != nil {
			return nil, unknownEntry(e)
		}
		if r != nil {
			keys.apply(r, e.GetIndex() <= max(d.Index, d.Log.Commit))
		}
	}
	return keys, nil
}

// Apply applies a committed entry, and reports whether it is a v2 request.
func (k V2Data) Apply(e *raftpb.Entry) bool {
	if e.GetType() != raftpb.EntryNormal {
		return false
	}
	r, err := decodeV2Request(e.GetData())
	if err != nil || r == nil { // DecodeRequest reports the error
		return false
	}
	k.apply(r, true)
	return true
}

// Check returns ErrUnsupported, wrapped, if the v2 store holds more than cluster metadata.
func (k V2Data) Check() error {
	var users []string
	for _, key := range slices.Sorted(maps.Keys(k)) {
		if name, ok := strings.CutPrefix(key, "/1/"); ok {
			return V2KeyError("/" + name)
		}
		// etcd creates the guest role and the "enabled" key itself, and that key cannot be deleted.
		if !strings.HasPrefix(key, "/0/") && key != "/2/enabled" && key != "/2/roles/guest" {
			users = append(users, key)
		}
	}
	if len(users) > 0 {
		return fmt.Errorf("%w: its v2 store holds users or roles, such as %.200q, and Kvorum has "+
			"no v2 API: start etcd with --enable-v2, run \"ETCDCTL_API=2 etcdctl\" with \"auth "+
			"disable\", \"user remove NAME\" and \"role remove NAME\", and retry", ErrUnsupported,
			users[0])
	}
	return nil
}

// V2KeyError returns ErrUnsupported, wrapped with the remedy for a v2 key. The keys that POST
// creates are tracked only as a whole, as "DIRECTORY/*".
func V2KeyError(key string) error {
	return fmt.Errorf("%w: it holds v2 keys, such as %.200q, and Kvorum has no v2 API: "+
		"start etcd with --enable-v2, move the applications and their keys to the v3 API, "+
		"and delete each v2 key, even if it appears to be deleted already: ETCDCTL_API=2 etcdctl "+
		"rm --recursive %.200q", ErrUnsupported, key, strings.TrimSuffix(key, "/*"))
}

// add adds the keys at and below a node.
func (k V2Data) add(path string, n *v2Node) {
	if n == nil {
		return
	}
	if n.Children == nil && path != "" {
		key := v2Key{never, n.Value}
		if n.ExpireTime.Unix() > 0 {
			key.expires = n.ExpireTime.UnixNano()
		}
		k[path] = key
	}
	for name, child := range n.Children {
		k.add(path+"/"+name, child)
	}
}

// apply updates the keys for a request. An uncommitted request can only add keys.
func (k V2Data) apply(r *v2Request, committed bool) {
	expires := cmp.Or(r.expires, never)
	old, exists := k[r.path]
	switch {
	case r.method == "SYNC" && committed:
		maps.DeleteFunc(k, func(_ string, key v2Key) bool { return key.expires <= r.now })
	case r.method == "DELETE" && committed && !r.mustExist:
		delete(k, r.path)
		if r.recursive && strings.Count(r.path, "/") > 1 { // etcd protects the root
			maps.DeleteFunc(k, func(key string, _ v2Key) bool {
				return strings.HasPrefix(key, r.path+"/")
			})
		}
	case r.method == "DELETE" && committed && r.comparesOnlyValue() && r.prevValue == old.value:
		delete(k, r.path)
	case r.method == "POST" && !r.dir: // etcd appends a sequence number to the path
		key := r.path + "/*"
		k[key] = v2Key{expires: max(k[key].expires, expires)}
	case r.method != "PUT" || r.dir || r.mustExist && !exists:
	case !exists:
		k[r.path] = v2Key{expires, r.value}
	case r.mustExist || r.mustNotExist || !committed:
		k[r.path] = v2Key{max(old.expires, expires), r.valueAfter(old.value, committed)}
	default:
		k[r.path] = v2Key{expires, r.valueAfter(old.value, committed)}
	}
}

func (r *v2Request) comparesOnlyValue() bool { return r.prevValue != "" && r.prevIndex == 0 }

// valueAfter returns v2Key.value after a PUT to a key that may exist.
func (r *v2Request) valueAfter(old string, committed bool) string {
	switch {
	case r.refresh && !r.mustNotExist, r.value == old:
		return old
	case !committed || r.mustNotExist || r.prevIndex != 0:
		return ""
	case r.prevValue == "" || r.prevValue == old:
		return r.value
	}
	return old // the comparison fails, or the value remains unknown
}
