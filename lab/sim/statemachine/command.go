package statemachine

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// Encode encodes a request as a store command.
func Encode(req *pb.InternalRaftRequest) []byte {
	return assert.Must(command.Encode(req)) // the simulator built the request
}

// Decode is the inverse of Encode. It also accepts a compressed command.
func Decode(data []byte) *pb.InternalRaftRequest {
	req := &pb.InternalRaftRequest{}
	data, err := command.Expand(data)
	if err = errors.Join(err, proto.Unmarshal(data, req)); err != nil {
		panic(err) // the simulator built the command
	}
	return req
}

// Sign sets the caller's identity in req, unless the caller is anonymous.
func Sign(req *pb.InternalRaftRequest, caller auth.Identity) {
	if caller.User != "" {
		req.Header = &pb.RequestHeader{Username: caller.User, AuthRevision: caller.Revision}
	}
}

// Signed returns command with the caller's identity set. Unless the caller is anonymous, command
// must be a store command.
func Signed(command []byte, caller auth.Identity) []byte {
	if caller.User == "" {
		return command
	}
	req := Decode(command)
	Sign(req, caller)
	return Encode(req)
}
