package differential

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// These constants are from HTTP/2 (RFC 9113).
const (
	prefaceBytes     = 24
	frameHeaderBytes = 9
	dataFrame        = 0
	headersFrame     = 1
	endStreamFlag    = 1
)

// interceptingProxy is a TCP proxy that holds back the first gRPC request that contains a text.
// That connection then forwards nothing more. Other connections are not affected.
type interceptingProxy struct {
	listener    net.Listener
	text        []byte
	used        atomic.Bool
	intercepted chan *interceptedRequest
}

type interceptedRequest struct {
	client, server net.Conn
	frame          frame
	answered       chan struct{} // closed when the server has responded
}

type frame []byte

func (f frame) stream() uint32 { return binary.BigEndian.Uint32(f[5:]) }

func (f frame) endsResponse() bool { return f[3] == headersFrame && f[4]&endStreamFlag != 0 }

func readFrame(r io.Reader) (frame, error) {
	header := make([]byte, frameHeaderBytes)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	payload := make([]byte, binary.BigEndian.Uint32(header)>>8)
	_, err := io.ReadFull(r, payload)
	return append(header, payload...), err
}

func newInterceptingProxy(t *testing.T, target, text string) *interceptingProxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	p := &interceptingProxy{
		listener: listener, text: []byte(text), intercepted: make(chan *interceptedRequest, 1),
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(t.Context(), client, target)
		}
	}()
	return p
}

func (p *interceptingProxy) address() string { return p.listener.Addr().String() }

func (p *interceptingProxy) serve(ctx context.Context, client net.Conn, target string) {
	context.AfterFunc(ctx, func() { _ = client.Close() })
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	var held atomic.Pointer[interceptedRequest]
	go forwardResponses(client, server, &held)
	_, err = io.CopyN(server, client, prefaceBytes)
	for err == nil {
		var f frame
		f, err = readFrame(client)
		if err != nil {
			return
		}
		matches := f[3] == dataFrame && bytes.Contains(f, p.text)
		if matches && p.used.CompareAndSwap(false, true) {
			held.Store(&interceptedRequest{client, server, f, make(chan struct{})})
			p.intercepted <- held.Load()
			return
		}
		_, err = server.Write(f)
	}
}

func forwardResponses(client, server net.Conn, held *atomic.Pointer[interceptedRequest]) {
	for {
		f, err := readFrame(server)
		if err != nil {
			return
		}
		request := held.Load()
		switch {
		case request == nil:
			_, _ = client.Write(f) // the client may have closed the connection
		case f.stream() == request.frame.stream() && f.endsResponse():
			close(request.answered)
			return
		}
	}
}

// deliver sends the request to the server, waits for the response and discards it.
func (r *interceptedRequest) deliver(ctx context.Context) error {
	if _, err := r.server.Write(r.frame); err != nil {
		return err
	}
	select {
	case <-r.answered:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// disconnectClient makes the client reconnect. The server does not notice.
func (r *interceptedRequest) disconnectClient() { _ = r.client.Close() }
