package etcddir

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
)

// V2Data tracks the keys, users and roles of etcd's v2 API, which Kvorum does not store. It maps
// their paths to their expiry times in Unix nanoseconds. It does not track values, so it keeps a
// key if a conditional request may have left the key in place.
type V2Data map[string]int64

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
			return fmt.Errorf("%w: it holds v2 keys, such as %.200q, and Kvorum has no v2 API: "+
				"start etcd with --enable-v2, move the applications and their keys to the v3 "+
				"API, delete the v2 keys with \"ETCDCTL_API=2 etcdctl rm --recursive KEY\", "+
				"and retry", ErrUnsupported, "/"+name)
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

// add adds the keys at and below a node.
func (k V2Data) add(path string, n *v2Node) {
	if n == nil {
		return
	}
	if n.Children == nil && path != "" {
		k[path] = never
		if n.ExpireTime.Unix() > 0 {
			k[path] = n.ExpireTime.UnixNano()
		}
	}
	for name, child := range n.Children {
		k.add(path+"/"+name, child)
	}
}

// apply updates the keys for a request. An uncommitted request can only add keys.
func (k V2Data) apply(r *v2Request, committed bool) {
	expires := r.expires
	if expires == 0 {
		expires = never
	}
	old, exists := k[r.path]
	switch {
	case r.method == "SYNC" && committed:
		maps.DeleteFunc(k, func(_ string, at int64) bool { return at <= r.now })
	case r.method == "DELETE" && committed && !r.mustExist:
		delete(k, r.path)
		if r.recursive && strings.Count(r.path, "/") > 1 { // etcd protects the root
			maps.DeleteFunc(k, func(key string, _ int64) bool {
				return strings.HasPrefix(key, r.path+"/")
			})
		}
	case r.method == "POST" && !r.dir: // etcd appends a sequence number to the path
		key := r.path + "/*"
		k[key] = max(k[key], expires)
	case r.method != "PUT" || r.dir || r.mustExist && !exists:
	case r.mustExist || r.mustNotExist || !committed:
		k[r.path] = max(old, expires)
	default:
		k[r.path] = expires
	}
}
