package etcdpeer

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// The native transport is gRPC. A proxy or firewall that passes etcd's HTTP/1.1 may block it, so
// the members test it before the cutover, with a bidirectional stream in the transport's service.
const (
	nativeService = "kvorum.replica.v1.Peer"
	nativeMethod  = "Probe"
	// maxProbeBytes limits a message, which holds one member ID, and maxProbeStreams the streams of
	// one connection.
	maxProbeBytes, maxProbeStreams = 64, 16
)

// NativeProbe tests whether members can reach each other with the native transport. It is safe for
// concurrent use.
type NativeProbe struct {
	client  *Client
	server  *grpc.Server
	running sync.WaitGroup
}

// NewNativeProbe responds to the probes of other members on the listeners, until Close. It takes
// ownership of the listeners, and returns replacements that receive all later connections.
func NewNativeProbe(
	client *Client, self uint64, listeners []net.Listener,
) (p *NativeProbe, later []net.Listener) {
	p = &NativeProbe{client: client, server: grpc.NewServer(
		grpc.MaxRecvMsgSize(maxProbeBytes), grpc.MaxConcurrentStreams(maxProbeStreams),
		grpc.ConnectionTimeout(ioTimeout),
	)}
	p.server.RegisterService(&grpc.ServiceDesc{
		ServiceName: nativeService,
		Streams: []grpc.StreamDesc{{
			StreamName: nativeMethod, ClientStreams: true, ServerStreams: true,
			Handler: func(_ any, s grpc.ServerStream) error {
				for { // until the client ends the stream
					if err := s.RecvMsg(new(wrapperspb.UInt64Value)); err != nil {
						return err
					}
					if err := s.SendMsg(wrapperspb.UInt64(self)); err != nil {
						return err
					}
				}
			},
		}},
	}, nil)
	for _, l := range listeners {
		owner := share(l)
		later = append(later, owner)
		p.running.Go(func() { _ = p.server.Serve(owner.borrow()) })
	}
	return p, later
}

// Close stops responding to probes. It may be called more than once.
func (p *NativeProbe) Close() {
	p.server.Stop()
	p.running.Wait()
}

// Check returns nil if a gRPC stream to a peer URL reaches the given member, and carries a message
// in each direction while it is open.
func (p *NativeProbe) Check(ctx context.Context, peerURL string, member uint64) error {
	conn, err := p.dial(peerURL)
	if err != nil {
		return err
	}
	defer conn.Close()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/"+nativeService+"/"+nativeMethod)
	if err != nil {
		return err
	}
	_ = s.SendMsg(wrapperspb.UInt64(member)) // RecvMsg reports the error
	reached := new(wrapperspb.UInt64Value)
	if err := s.RecvMsg(reached); err != nil {
		return err
	}
	if reached.Value != member {
		return fmt.Errorf("the connection reaches member %x", reached.Value)
	}
	return nil
}

// dial connects as the native transport does.
func (p *NativeProbe) dial(peerURL string) (*grpc.ClientConn, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, fmt.Errorf("invalid peer URL: %w", err)
	}
	creds := insecure.NewCredentials()
	if u.Scheme == "https" || u.Scheme == "unixs" {
		if p.client.tls == nil {
			return nil, errNoTLS
		}
		creds = credentials.NewTLS(p.client.tls())
	}
	network, address := "tcp", u.Host
	if u.Scheme == "unix" || u.Scheme == "unixs" {
		network, address = "unix", u.Host+u.Path
	}
	return grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds),
		grpc.WithDisableServiceConfig(), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxProbeBytes)),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if network == "unix" {
				return new(net.Dialer).DialContext(ctx, network, address)
			}
			return p.client.dial(ctx, network, address)
		}))
}

// sharedListener is a listener that a server can use for a while without closing it.
type sharedListener struct {
	net.Listener
	accepted chan acceptResult
	closed   chan struct{}
	close    func() error
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// share takes ownership of l. Its goroutine ends when the result is closed.
func share(l net.Listener) *sharedListener {
	s := &sharedListener{
		Listener: l, accepted: make(chan acceptResult), closed: make(chan struct{}),
	}
	s.close = sync.OnceValue(func() error {
		close(s.closed)
		return l.Close()
	})
	go func() {
		for {
			conn, err := l.Accept()
			select {
			case s.accepted <- acceptResult{conn, err}:
			case <-s.closed:
				if err == nil {
					_ = conn.Close()
				}
				return
			}
		}
	}()
	return s
}

// borrow returns a listener for the same connections. Closing it leaves s open.
func (s *sharedListener) borrow() net.Listener {
	b := &sharedListener{Listener: s.Listener, accepted: s.accepted, closed: make(chan struct{})}
	b.close = sync.OnceValue(func() error {
		close(b.closed)
		return nil
	})
	return b
}

func (s *sharedListener) Accept() (net.Conn, error) {
	select {
	case r := <-s.accepted:
		return r.conn, r.err
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *sharedListener) Close() error { return s.close() }
