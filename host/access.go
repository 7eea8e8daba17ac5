package host

import (
	"context"
	"net"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// A member has two audiences. Peers and operators use the built-in services. The application's
// clients may do only what its handlers allow.

const adminPrefix = "/RaftAdmin/"

// rawMethods pass a command or a query to the state machine without the application's handlers.
var rawMethods = []string{
	hostpb.Host_Propose_FullMethodName, hostpb.Host_Query_FullMethodName, adminPrefix + "ApplyLog",
}

// disruptiveMethods change the group or stop a member.
var disruptiveMethods = []string{
	adminPrefix + "AddVoter", adminPrefix + "AddNonvoter", adminPrefix + "DemoteVoter",
	adminPrefix + "RemoveServer", adminPrefix + "LeadershipTransfer",
	adminPrefix + "LeadershipTransferToServer", adminPrefix + "Shutdown", adminPrefix + "Snapshot",
}

// isOwn reports whether a unary method belongs to a built-in service.
func isOwn(method string) bool {
	return strings.HasPrefix(method, adminPrefix) ||
		strings.HasPrefix(method, "/"+hostpb.Host_ServiceDesc.ServiceName+"/")
}

// authorizeCall is the interceptor that applies authorize to the built-in services.
func (m *Member) authorizeCall(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if isOwn(info.FullMethod) {
		if err := m.authorize(ctx, info.FullMethod); err != nil {
			return nil, err
		}
	}
	return handle(ctx, req)
}

// authorize implements Config.Authorize, and its default, for a method of a built-in service.
func (m *Member) authorize(ctx context.Context, method string) error {
	c := &m.cfg
	namesPeers := len(c.TLS.PeerCNs) > 0
	isJoin := method == hostpb.Host_Join_FullMethodName
	isInvite := method == hostpb.Host_Invite_FullMethodName
	if namesPeers && (isJoin || isInvite) {
		if err := c.TLS.checkCaller(ctx); err != nil {
			return status.Error(codes.PermissionDenied, err.Error())
		}
	}
	isAdmin := strings.HasPrefix(method, adminPrefix) || method == hostpb.Backup_Save_FullMethodName
	switch {
	case isInvite, method == hostpb.Host_Hello_FullMethodName:
		return nil // members need them to find each other, and they reveal no secrets
	case c.Authorize != nil:
		return c.Authorize(ctx, method)
	case namesPeers && c.TLS.checkCaller(ctx) == nil:
		return nil
	case m.servers.hasAPI && slices.Contains(rawMethods, method):
		return status.Error(codes.PermissionDenied, "raw commands and queries would bypass this "+
			"application's handlers: use its own API, or permit them in host.Config.Authorize")
	case namesPeers && isAdmin:
		return status.Error(codes.PermissionDenied, "administration requires a member's "+
			"certificate: present one, or permit this caller in host.Config.Authorize")
	case slices.Contains(disruptiveMethods, method) && m.admitsAnyClient() && !isLocal(ctx):
		return status.Error(codes.PermissionDenied, "the application's clients share this port, "+
			"so only the member's own machine may change the group: run the command there, or "+
			"set host.Config.ClientListen or Config.Authorize")
	}
	return nil
}

// admitsAnyClient reports whether the member's port serves an application's API to callers without
// a certificate, which could otherwise be that of a member.
func (m *Member) admitsAnyClient() bool {
	return m.servers.hasAPI && !m.cfg.hasClientPort() && m.cfg.TLS.TrustedCAFile == ""
}

// isLocal reports whether a call comes from the member's own machine.
func isLocal(ctx context.Context) bool {
	caller, ok := peer.FromContext(ctx)
	if !ok {
		return false
	}
	switch from := caller.Addr.(type) {
	case *net.UnixAddr:
		return true
	case *net.TCPAddr:
		to, ok := caller.LocalAddr.(*net.TCPAddr)
		return from.IP.IsLoopback() || (ok && from.IP.Equal(to.IP))
	}
	return false
}

func (m *Member) authorizeBackup(ctx context.Context) error {
	if !m.cfg.ServeBackups {
		return status.Error(codes.PermissionDenied, "this application does not serve backups: set "+
			"host.Config.ServeBackups, and restrict access with Config.Authorize")
	}
	return m.authorize(ctx, hostpb.Backup_Save_FullMethodName)
}

// standardPackages hold gRPC's standard services. An application's own package can also begin
// with "grpc.", as those of gRPC's examples do.
var standardPackages = []string{"grpc.health.", "grpc.reflection.", "grpc.channelz."}

// hasOwnService reports whether a server has a service other than gRPC's standard ones.
func hasOwnService(s *grpc.Server) bool {
	for name := range s.GetServiceInfo() {
		contains := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
		if !slices.ContainsFunc(standardPackages, contains) {
			return true
		}
	}
	return false
}

// registerClientService registers the methods of hostpb.Host that package hostclient needs. The
// others do not exist on the clients' port, so no mistake in Config.Authorize can open them.
func (m *Member) registerClientService(s *grpc.Server) {
	served := []string{"Hello", "Members", "OpenSession"}
	if !m.servers.hasAPI {
		served = append(served, "Propose", "Query")
	}
	desc := hostpb.Host_ServiceDesc
	desc.Methods = slices.DeleteFunc(slices.Clone(desc.Methods), func(d grpc.MethodDesc) bool {
		return !slices.Contains(served, d.MethodName)
	})
	s.RegisterService(&desc, clientService{service{m: m}})
}

// clientService withholds the members' addresses, at which the application is not served.
type clientService struct{ service }

func (s clientService) Hello(context.Context, *hostpb.HelloRequest) (*hostpb.HelloResponse, error) {
	if s.m.replicaOrNil() == nil {
		return &hostpb.HelloResponse{Name: s.m.cfg.ID}, nil
	}
	return &hostpb.HelloResponse{Name: s.m.cfg.ID, Cluster: s.m.identity.Cluster}, nil
}

func (clientService) Members(
	context.Context, *hostpb.MembersRequest,
) (*hostpb.MembersResponse, error) {
	return &hostpb.MembersResponse{}, nil
}
