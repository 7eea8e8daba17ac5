package host

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/discovery"
	"github.com/kvorum/kvorum/internal/raft/clusterclock"
)

// The service kvorum.host.v1.Peer is served only on Raft connections. Its requests are a
// UInt64Value, and its responses a BytesValue with big-endian 64-bit integers. Release 0.2.0 does
// not have it, and callers must do without a response.
const (
	peerService = "kvorum.host.v1.Peer"
	// clockMethod returns the member's system time in Unix nanoseconds.
	clockMethod = "Clock"
	// trailMethod returns an index and a hash for each command before the requested checkpoint.
	trailMethod = "Trail"
	// peerQueryTimeout is short, because a proposal or the apply goroutine may be waiting.
	peerQueryTimeout = time.Second
)

func (m *Member) registerPeerServices(r grpc.ServiceRegistrar) {
	hostpb.RegisterHostServer(r, addressService{addresses: m.addresses})
	m.witness.Register(r)
	r.RegisterService(&grpc.ServiceDesc{ServiceName: peerService, Methods: []grpc.MethodDesc{
		peerMethod(clockMethod, func(uint64) []uint64 {
			return []uint64{uint64(m.clock.Cluster.Read().System)}
		}),
		peerMethod(trailMethod, func(checkpoint uint64) []uint64 {
			return m.state.Host().Trail(Index(checkpoint))
		}),
	}}, nil)
}

func peerMethod(name string, respond func(uint64) []uint64) grpc.MethodDesc {
	handle := func(_ context.Context, req any) (any, error) {
		resp := new(wrapperspb.BytesValue)
		for _, n := range respond(req.(*wrapperspb.UInt64Value).GetValue()) {
			resp.Value = binary.BigEndian.AppendUint64(resp.Value, n)
		}
		return resp, nil
	}
	info := &grpc.UnaryServerInfo{FullMethod: "/" + peerService + "/" + name}
	return grpc.MethodDesc{MethodName: name, Handler: func(
		_ any, ctx context.Context, decode func(any) error, admit grpc.UnaryServerInterceptor,
	) (any, error) {
		req := new(wrapperspb.UInt64Value)
		if err := decode(req); err != nil {
			return nil, err
		}
		return admit(ctx, req, info, handle)
	}}
}

// queryPeer calls a method of the peer service. It returns nil if the call fails.
func (m *Member) queryPeer(
	ctx context.Context, id MemberID, method string, argument uint64,
) (out []uint64) {
	conn, err := m.transport.Conn(id)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	resp := new(wrapperspb.BytesValue)
	if conn.Invoke(ctx, "/"+peerService+"/"+method, wrapperspb.UInt64(argument), resp) != nil {
		return nil
	}
	for b := resp.GetValue(); len(b) >= 8; b = b[8:] {
		out = append(out, binary.BigEndian.Uint64(b))
	}
	return out
}

// voterClocks implements clock.Config.Voters.
func (m *Member) voterClocks() (peers []clusterclock.Peer) {
	for _, id := range m.state.Position().Config.Voters {
		if id == m.id || id.IsWitness() {
			continue
		}
		peers = append(peers, func(ctx context.Context) (clusterclock.Reading, error) {
			if m.contacts.recent(id, m.cfg.stallTimeout()) || m.transport.PeerStatus(id).Active() {
				if resp := m.queryPeer(ctx, id, clockMethod, 0); len(resp) == 1 {
					return clusterclock.Reading{System: int64(resp[0])}, nil
				}
			}
			return clusterclock.Reading{}, errors.New("the voter has not reported its clock")
		})
	}
	return peers
}

// addressService serves Members on the Raft connections. It returns the latest addresses, committed
// or not, so that two members that have both moved find each other through a third.
type addressService struct {
	hostpb.UnimplementedHostServer
	addresses *discovery.Tracker
}

func (s addressService) Members(
	context.Context, *hostpb.MembersRequest,
) (*hostpb.MembersResponse, error) {
	resp := &hostpb.MembersResponse{}
	for id, address := range s.addresses.Latest() {
		resp.Members = append(resp.Members, &hostpb.Member{Id: uint64(id), Address: address})
	}
	return resp, nil
}
