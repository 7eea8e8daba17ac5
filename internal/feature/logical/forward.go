package logical

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// All traffic of logical clusters between machines uses the root's peer port:
//
//	PeerMark | TLS, if the URL has it | HTTP/2 for the transport.SharedPort
//	PeerMark | TLS, if the URL has it | forwardMark | length, 2 bytes | forwardHeader as JSON
//
// The receiver of a forwardHeader closes the connection, or sends forwardAccepted. The connection
// then carries the client's decrypted bytes in both directions.
//
// Only the member can tell a client to reconnect without failing a request. A machine that stops
// therefore sends a header with Drain, on a new connection.
const (
	// PeerMark is the portmux.Config.Mark of the root's peer ports.
	PeerMark        = "\x00kvorum-logical\n"
	forwardMark     = "\x00forward\n"
	forwardAccepted = 1
	// forwardTimeout limits the attempt to reach one machine.
	forwardTimeout = 1500 * time.Millisecond
	// forwardDrainTimeout limits how long a stopping machine keeps forwarding, and
	// forwardCloseTimeout how long a client may take to close its side after the member has.
	forwardDrainTimeout = 5 * time.Second
	forwardCloseTimeout = time.Second
	// forwardBufferBytes is the buffer of each direction of a forwarded connection.
	forwardBufferBytes = 16 << 10
	// maxDismissalsBytes limits the response to forwardHeader.Dismissals.
	maxDismissalsBytes = 8 << 20
)

// forwardHeader identifies a client. Like every peer, its sender is trusted.
type forwardHeader struct {
	Cluster    uint64         `json:"cluster,string"`
	Client     netip.AddrPort `json:"client"`
	TLS        bool           `json:"tls,omitempty"`
	CommonName string         `json:"commonName,omitempty"`
	// Machine is the sender. With Drain, it requests a graceful close of all connections that it
	// has forwarded, and the other fields are zero.
	Machine string `json:"machine,omitempty"`
	Drain   bool   `json:"drain,omitempty"`
	// Dismissals requests the result of view.dismissals for Machine, as JSON, in the same way.
	// With Sole, it concerns only the clusters that the sender believes to run alone.
	Dismissals bool `json:"dismissals,omitempty"`
	Sole       bool `json:"sole,omitempty"`
	// LeftBehind, the sender's member of the root, requests that of gate.firstRevisions.
	LeftBehind group.MemberID `json:"leftBehind,omitempty"`
}

// forwarder carries client connections between machines.
type forwarder struct {
	env
	gate *gate
	// port receives the connections of peers that are not forwarded clients.
	port *transport.SharedPort
	// drains holds the requests of requestDrain, by peer URL.
	drains sync.Map
}

// forward connects a client to a member on another machine, and returns when either side has closed
// the connection. If it returns an error, the caller closes conn.
func (f *forwarder) forward(e *Entry, conn net.Conn, state *tls.ConnectionState) error {
	header := forwardHeader{
		Cluster: e.ID, TLS: state != nil, CommonName: auth.CommonNameOf(state), Machine: f.name,
	}
	if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		header.Client = tcp.AddrPort()
	}
	urls := f.roster.otherMachines()
	// During a move, the members are not yet on the machines that the entry lists.
	machines := slices.Concat(e.Machines[rand.IntN(len(e.Machines)):], e.Machines,
		slices.Sorted(maps.Keys(urls)))
	for _, name := range f.roster.connectedFirst(machines) {
		for _, u := range urls[name] {
			if peer, err := f.dialForward(f.ctx, u, header); err == nil {
				f.pipe(conn, peer, u)
				return nil
			}
		}
		delete(urls, name)
	}
	return fmt.Errorf("no machine runs a voter of logical cluster %s", e.Name)
}

func (f *forwarder) dialForward(
	ctx context.Context, peerURL string, header forwardHeader,
) (net.Conn, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, err
	}
	if netutil.Secure(u) && f.cfg.Root.PeerTLS == nil {
		return nil, errors.New("peer TLS is not configured")
	}
	text := encode(header)
	if len(text) > math.MaxUint16 {
		return nil, errors.New("the client's name is too long")
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	raw, err := dialMarked(ctx, f.cfg.Root.PeerDialer, u.Host)
	if err != nil {
		return nil, err
	}
	keepOpen := context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn := raw
	if netutil.Secure(u) {
		config := f.cfg.Root.PeerTLS().Clone()
		config.ServerName = u.Hostname()
		conn = tls.Client(raw, config)
	}
	_, err = conn.Write(append(
		binary.BigEndian.AppendUint16([]byte(forwardMark), uint16(len(text))), text...))
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	if err != nil || !keepOpen() {
		return nil, errors.Join(err, ctx.Err())
	}
	if secure, ok := conn.(*tls.Conn); ok && f.cfg.Root.TrackPeerTLS != nil {
		return f.cfg.Root.TrackPeerTLS(secure, secure.ConnectionState()), nil
	}
	return conn, nil
}

// dialMarked connects to the part of a peer port that serves logical clusters.
func dialMarked(ctx context.Context, dialer net.Dialer, address string) (net.Conn, error) {
	conn, err := netutil.Dial(ctx, &dialer, "tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := io.WriteString(conn, PeerMark); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// pipe copies in both directions until the member at peerURL closes the connection.
func (f *forwarder) pipe(client, member net.Conn, peerURL string) {
	// A response over HTTP/1.0 ends with its connection. Unless the member has closed that, the
	// client must see an error.
	var hasEnded atomic.Bool
	netutil.ResetOnClose(client, true)
	closeBoth := func() {
		if !hasEnded.Load() {
			netutil.Reset(client)
		}
		_, _ = client.Close(), member.Close()
	}
	defer closeBoth()
	defer context.AfterFunc(f.ctx, func() {
		time.AfterFunc(f.requestDrain(peerURL), closeBoth)
	})()
	var sending sync.WaitGroup
	sending.Go(func() {
		// A client may close its side and still wait for the response.
		if relay(member, client) != nil || netutil.CloseWrite(member) != nil {
			closeBoth()
		}
	})
	if relay(client, member) == nil {
		hasEnded.Store(true)
		netutil.ResetOnClose(client, false)
	}
	// Closing a socket with unread data resets it, which would discard the last responses.
	if !hasEnded.Load() || netutil.CloseWrite(client) != nil {
		closeBoth()
	}
	defer time.AfterFunc(forwardCloseTimeout, closeBoth).Stop()
	sending.Wait()
}

func relay(to io.Writer, from io.Reader) error {
	_, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from},
		make([]byte, forwardBufferBytes))
	return err
}

// requestDrain requests a peer, once, to drain the connections that this machine has forwarded to
// it. It returns how long to wait for that.
func (f *forwarder) requestDrain(peerURL string) time.Duration {
	request, _ := f.drains.LoadOrStore(peerURL, sync.OnceValue(func() time.Duration {
		conn, err := f.dialForward(context.Background(), peerURL,
			forwardHeader{Machine: f.name, Drain: true})
		if err != nil {
			f.log.Info("failed to drain forwarded connections; closing them", "peer", peerURL,
				"error", err)
			return 0
		}
		_ = conn.Close()
		return forwardDrainTimeout
	}))
	return request.(func() time.Duration)()
}

// queryCatalog returns the response to Dismissals or LeftBehind, or nil if the peer is down or
// too old. Unlike a survey, it works while the root's member is not running, or is rejected.
func (f *forwarder) queryCatalog(peerURL string, query forwardHeader) (byID map[uint64]uint64) {
	query.Machine = f.name
	conn, err := f.dialForward(f.ctx, peerURL, query)
	if err != nil {
		return nil
	}
	defer conn.Close()
	if conn.SetDeadline(time.Now().Add(forwardTimeout)) == nil {
		_ = json.NewDecoder(io.LimitReader(conn, maxDismissalsBytes)).Decode(&byID)
	}
	return byID
}

// runPeerPort serves the connections of one peer port that began with PeerMark.
func (f *forwarder) runPeerPort(l net.Listener) {
	port := portmux.Split(l, portmux.Config{Protocols: portmux.OnlyGRPC, Mark: forwardMark})
	defer port.Close()
	forwards := new(portmux.Forwards)
	f.tasks.spawn(func() {
		for {
			conn, err := port.Marked().Accept()
			if err != nil {
				return
			}
			if !f.tasks.spawn(func() { f.acceptForward(conn, forwards) }) {
				_ = conn.Close()
			}
		}
	})
	if err := f.port.Serve(port.GRPC()); err != nil {
		f.log.Error("failed to serve the peers of logical clusters", "error", err)
	}
}

func (f *forwarder) acceptForward(conn net.Conn, forwards *portmux.Forwards) {
	err := conn.SetDeadline(time.Now().Add(forwardTimeout))
	header, readErr := readForwardHeader(conn)
	switch in := f.gate.serving(header.Cluster); {
	case err != nil || readErr != nil:
	case header.Drain:
		forwards.Drain(header.Machine)
		_, _ = conn.Write([]byte{forwardAccepted})
	case header.Dismissals:
		dismissals := encode(f.gate.catalog.view().dismissals(header.Machine, header.Sole))
		_, _ = conn.Write(append([]byte{forwardAccepted}, dismissals...))
	case header.LeftBehind != 0:
		revisions := encode(f.gate.firstRevisions(header.LeftBehind))
		_, _ = conn.Write(append([]byte{forwardAccepted}, revisions...))
	case in != nil:
		// The sender may request a drain as soon as it has the response.
		conn = forwards.Add(conn, header.Machine, net.TCPAddrFromAddrPort(header.Client),
			header.tlsState())
		_, err = conn.Write([]byte{forwardAccepted})
		if err == nil && conn.SetDeadline(time.Time{}) == nil {
			in.node.Serve(conn)
			return
		}
	}
	_ = conn.Close()
}

// tlsState returns the part of the client's TLS state that a member uses, or nil without TLS.
func (h forwardHeader) tlsState() *tls.ConnectionState {
	if !h.TLS {
		return nil
	}
	state := &tls.ConnectionState{HandshakeComplete: true}
	if h.CommonName != "" {
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: h.CommonName}}
		state.VerifiedChains = [][]*x509.Certificate{{leaf}}
	}
	return state
}

func readForwardHeader(r io.Reader) (h forwardHeader, err error) {
	var length [2]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return h, err
	}
	text := make([]byte, binary.BigEndian.Uint16(length[:]))
	if _, err := io.ReadFull(r, text); err != nil {
		return h, err
	}
	err = json.Unmarshal(text, &h)
	return h, err
}
