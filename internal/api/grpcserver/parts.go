package grpcserver

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
)

// CanRespondInParts reports whether ctx belongs to a unary call of a Server.
func CanRespondInParts(ctx context.Context) bool {
	st, ok := grpc.ServerTransportStreamFromContext(ctx).(*transportStream)
	return ok && st.method.unary != nil
}

// RespondInParts sends the response to the unary call of ctx without holding it in memory. write
// must write the encoded message, which has sizeBytes; the writer blocks while the client does not
// read. The message that the handler returns afterward is not sent. If write fails, the stream is
// reset, because a status cannot follow an incomplete message.
func RespondInParts(ctx context.Context, sizeBytes int, write func(io.Writer) error) error {
	if !CanRespondInParts(ctx) {
		return errors.New("grpcserver: RespondInParts requires the context of a unary call")
	}
	if err := checkMessageSize(sizeBytes); err != nil {
		return err
	}
	st := (*stream)(grpc.ServerTransportStreamFromContext(ctx).(*transportStream))
	st.responded = true
	return st.sendInParts(sizeBytes, write)
}

// SendAhead sends an encoded message before the response to the unary call of ctx, and blocks while
// the client does not read. The client must expect it: others fail the call.
func SendAhead(ctx context.Context, message []byte) error {
	if !CanRespondInParts(ctx) {
		return errors.New("grpcserver: SendAhead requires the context of a unary call")
	}
	st := (*stream)(grpc.ServerTransportStreamFromContext(ctx).(*transportStream))
	return st.sendInParts(len(message), func(w io.Writer) error {
		_, err := w.Write(message)
		return err
	})
}

// sendInParts sends one message, of which it holds no copy while it waits for the client.
func (st *stream) sendInParts(sizeBytes int, write func(io.Writer) error) error {
	w := &partWriter{st: st, left: messagePrefix + sizeBytes}
	_, err := w.Write(binary.BigEndian.AppendUint32([]byte{0}, uint32(sizeBytes)))
	if err == nil {
		err = write(w)
	}
	if err == nil && w.left > 0 {
		err = fmt.Errorf("the response is %d bytes shorter than announced", w.left)
	}
	c := st.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.s.cfg.Count(0, sizeBytes)
	} else if !st.closed {
		code := http2.ErrCodeInternal
		if st.ctx.Err() != nil {
			code = http2.ErrCodeCancel // clients report an expired deadline for this code
		}
		c.reset(st.id, code)
	}
	return err
}

// partWriter writes one message of a known size.
type partWriter struct {
	st   *stream
	left int
}

// Write implements io.Writer.
func (w *partWriter) Write(b []byte) (int, error) {
	if w.left -= len(b); w.left < 0 {
		return 0, errors.New("the response is longer than announced")
	}
	st, c := w.st, w.st.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for sent := 0; sent < len(b); {
		if err := (*serverStream)(st).awaitWritable(); err != nil {
			return sent, err
		}
		n := min(len(b)-sent, streamBufferBytes)
		c.sendHeaders(st)
		c.queue(st, b[sent:sent+n], false)
		sent += n
		c.flush()
	}
	return len(b), nil
}
