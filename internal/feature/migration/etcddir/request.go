package etcddir

import (
	"encoding/json"
	"fmt"
	"path"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// Fields of InternalRaftRequest.
const (
	v2Field             protowire.Number = 2
	clusterVersionField protowire.Number = 1300
	attributesField     protowire.Number = 1301
)

// isClusterRequest reports whether an encoded request is a v2 request, or sets the cluster version
// or member attributes; see history.cluster.
func isClusterRequest(data []byte) (is bool) {
	_ = eachField(data, func(number protowire.Number, _ uint64, _ []byte) {
		is = is || number == v2Field || number == clusterVersionField || number == attributesField
	})
	return is
}

// DecodeRequest decodes a normal WAL entry. The v2 requests by which etcd 3.5 publishes member
// attributes and the cluster version become their v3 equivalents. The result is nil for an empty
// entry and for a request to the v2 key space, which V2Data accounts for.
func DecodeRequest(e *raftpb.Entry) (*pb.InternalRaftRequest, error) {
	if len(e.GetData()) == 0 {
		return nil, nil
	}
	old, err := decodeV2Request(e.GetData())
	if err != nil {
		return nil, unknownEntry(e)
	}
	if old != nil {
		req, err := old.upgrade()
		if err != nil {
			return nil, unknownEntry(e)
		}
		return req, nil
	}
	// Unknown fields inside a request come from a newer client, and etcd ignores them too.
	req := new(pb.InternalRaftRequest)
	if wire.UnmarshalLax(e.GetData(), req) != nil || len(req.ProtoReflect().GetUnknown()) > 0 {
		return nil, unknownEntry(e)
	}
	return req, nil
}

func unknownEntry(e *raftpb.Entry) error {
	return fmt.Errorf("%w: WAL entry %d has an unknown type: start etcd on this directory, stop "+
		"it with SIGTERM so that it applies its WAL, and retry", ErrUnsupported, e.GetIndex())
}

// v2Request is a request to etcd's v2 store.
type v2Request struct {
	method, path, value string
	dir, recursive      bool
	// mustExist and mustNotExist are the request's preconditions on the key.
	mustExist, mustNotExist bool
	// prevValue and prevIndex, unless zero, must match the key. refresh keeps the key's value.
	prevValue string
	prevIndex uint64
	refresh   bool
	// expires is when the key expires (0 for never), and now is the time of a SYNC. Both are
	// in Unix nanoseconds.
	expires, now int64
}

// decodeV2Request returns nil for a v3 request. A v2 request is either field 2 of an
// InternalRaftRequest or a message of its own, whose field 2 is the method.
func decodeV2Request(data []byte) (*v2Request, error) {
	var field []byte
	err := eachField(data, func(number protowire.Number, _ uint64, b []byte) {
		if number == v2Field {
			field = b
		}
	})
	if err != nil || field == nil {
		return nil, err
	}
	if !isV2Method(string(field)) {
		data = field
	}
	r := new(v2Request)
	err = eachField(data, func(number protowire.Number, value uint64, b []byte) {
		switch number {
		case 2:
			r.method = string(b)
		case 3:
			r.path = path.Clean("/" + string(b))
		case 4:
			r.value = string(b)
		case 5:
			r.dir = value != 0
		case 6:
			r.prevValue, r.mustExist = string(b), r.mustExist || len(b) > 0
		case 7:
			r.prevIndex, r.mustExist = value, r.mustExist || value != 0
		case 8:
			r.mustExist, r.mustNotExist = value != 0, value == 0
		case 9:
			r.expires = int64(value)
		case 12:
			r.recursive = value != 0
		case 15:
			r.now = int64(value)
		case 17:
			r.refresh = value != 0
		}
	})
	if err == nil && !isV2Method(r.method) {
		err = fmt.Errorf("%w: v2 method %q", errMalformed, r.method)
	}
	return r, err
}

func isV2Method(method string) bool {
	switch method {
	case "PUT", "POST", "DELETE", "QGET", "SYNC":
		return true
	}
	return false
}

// upgrade returns the v3 equivalent of a request that changes cluster metadata, or nil.
func (r *v2Request) upgrade() (*pb.InternalRaftRequest, error) {
	if r.method != "PUT" {
		return nil, nil
	}
	if r.path == "/0/version" {
		return &pb.InternalRaftRequest{
			ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: r.value},
		}, nil
	}
	if ok, _ := path.Match("/0/members/*/attributes", r.path); !ok {
		return nil, nil
	}
	id, err := strconv.ParseUint(path.Base(path.Dir(r.path)), 16, 64)
	if err != nil {
		return nil, err
	}
	var m etcdsnap.Member
	if err := json.Unmarshal([]byte(r.value), &m); err != nil {
		return nil, err
	}
	return &pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
		Member_ID:        id,
		MemberAttributes: &membershippb.Attributes{Name: m.Name, ClientUrls: m.ClientURLs},
	}}, nil
}
