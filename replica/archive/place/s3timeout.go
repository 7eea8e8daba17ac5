package place

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// stallTimeout is how long an attempt may make no progress before the SDK repeats it on another
// connection. Tests shorten it.
//
// The SDK's WithReadTimeout does not fit: its time runs while a connection is idle and during an
// upload, so it would fail healthy requests.
var stallTimeout = 30 * time.Second

// limitStalls applies stallTimeout to sending a request, and to waiting for its response.
func limitStalls(t *http.Transport) {
	// HTTP/2 would repeat a request on the connection that has stalled.
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.TLSClientConfig.NextProtos = nil

	t.ResponseHeaderTimeout = stallTimeout
	dial, timeout := t.DialContext, stallTimeout
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return writeTimeoutConn{conn, timeout}, nil
	}
}

// limitBodyStalls applies stallTimeout to each read of a response's body. The SDK's middleware for
// that is deprecated, because it can make net/http panic.
func limitBodyStalls(stack *middleware.Stack) error {
	limit := func(
		ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler,
	) (middleware.DeserializeOutput, middleware.Metadata, error) {
		ctx, cancel := context.WithCancel(ctx)
		out, metadata, err := next.HandleDeserialize(ctx, in)
		response, ok := out.RawResponse.(*smithyhttp.Response)
		if err != nil || !ok {
			cancel()
			return out, metadata, err
		}
		response.Body = readTimeoutBody{response.Body, stallTimeout, cancel}
		return out, metadata, nil
	}
	return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("LimitBodyStalls", limit),
		middleware.After)
}

// readTimeoutBody cancels its request if a read stalls.
type readTimeoutBody struct {
	body    io.ReadCloser
	timeout time.Duration
	cancel  context.CancelFunc
}

// Read implements io.Reader.
func (b readTimeoutBody) Read(p []byte) (int, error) {
	timer := time.AfterFunc(b.timeout, b.cancel)
	n, err := b.body.Read(p)
	if !timer.Stop() {
		return n, &awshttp.ResponseTimeoutError{TimeoutDur: b.timeout}
	}
	return n, err
}

// Close implements io.Closer.
func (b readTimeoutBody) Close() error {
	defer b.cancel()
	return b.body.Close()
}

// writeTimeoutConn fails an upload that the server has stopped reading. Neither the SDK nor
// net/http has a timeout for that.
type writeTimeoutConn struct {
	net.Conn
	timeout time.Duration
}

// Write implements net.Conn. net/http writes a body in pieces of at most 32 KiB.
func (c writeTimeoutConn) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(c.timeout)) // fails only if the write will
	n, err := c.Conn.Write(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close() // otherwise TLS would wait again, to send its closing alert
	}
	return n, err
}
