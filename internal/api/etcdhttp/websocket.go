package etcdhttp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/websocket"
)

const (
	// Browsers cannot set the Authorization header on a WebSocket, so the token is sent in the
	// cookie tokenCookie or in a subprotocol list that starts with bearer.
	tokenCookie = "token"
	bearer      = "Bearer"
)

// errOrigin rejects a WebSocket handshake from an origin that is not allowed.
var errOrigin = errors.New("origin is not allowed")

// websocketProxy serves a handler over a WebSocket (RFC 6455). The client's messages form the body
// of one POST request, and each line of the response becomes a message. This lets a browser send
// watch requests while it receives events. The behavior matches etcd's gateway.
type websocketProxy struct {
	next http.Handler
	// origins lists the allowed origins. If it is empty, all origins are allowed.
	origins []string
}

// ServeHTTP upgrades WebSocket requests and passes all other requests through.
func (o *websocketProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	raw := hijackable(w)
	if raw == nil || !isWebsocketUpgrade(r) {
		o.next.ServeHTTP(w, r)
		return
	}
	websocket.Server{Handshake: o.handshake, Handler: func(conn *websocket.Conn) {
		o.serve(conn, r)
	}}.ServeHTTP(raw, r)
}

// hijackable returns the layer of w that implements http.Hijacker, which package websocket
// requires. It returns nil for HTTP/2.
func hijackable(w http.ResponseWriter) http.ResponseWriter {
	for {
		switch layer := w.(type) {
		case http.Hijacker:
			return w
		case interface{ Unwrap() http.ResponseWriter }:
			w = layer.Unwrap()
		default:
			return nil
		}
	}
}

func isWebsocketUpgrade(r *http.Request) bool {
	return r.ProtoMajor == 1 && httpguts.HeaderValuesContainsToken(r.Header["Connection"],
		"upgrade") &&
		httpguts.HeaderValuesContainsToken(r.Header["Upgrade"], "websocket")
}

// handshake checks the origin and selects the subprotocol.
func (o *websocketProxy) handshake(cfg *websocket.Config, r *http.Request) error {
	if origin := r.Header.Get("Origin"); origin != "" && len(o.origins) > 0 &&
		!slices.Contains(o.origins, origin) {
		return errOrigin
	}
	cfg.Protocol = nil
	if strings.HasPrefix(r.Header.Get("Sec-WebSocket-Protocol"), bearer) {
		cfg.Protocol = []string{bearer}
	}
	return nil
}

// serve runs one request over the WebSocket. It returns when the response is complete or the client
// has disconnected, and the connection is then closed.
func (o *websocketProxy) serve(conn *websocket.Conn, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	conn.PayloadType = websocket.TextFrame
	inner := r.Clone(ctx)
	inner.Method = http.MethodPost
	inner.Header = headersOf(r)
	inner.Body, inner.ContentLength = &messageReader{conn: conn, onClose: cancel}, -1
	inner.Body = meter(inner, true)
	response := &lineWriter{conn: conn, header: make(http.Header)}
	o.next.ServeHTTP(response, inner)
	_ = response.send(response.partial) // the client may have disconnected
}

// headersOf returns the headers to forward from the WebSocket handshake: the origin and the
// credentials.
func headersOf(r *http.Request) http.Header {
	h := make(http.Header)
	for _, name := range []string{"Origin", "Referer", "Authorization"} {
		if text := r.Header.Get(name); text != "" {
			h.Set(name, text)
		}
	}
	// Some browsers put a space after the comma and some do not.
	if _, token, found := strings.Cut(r.Header.Get("Sec-WebSocket-Protocol"), bearer+","); found {
		h.Set("Authorization", bearer+" "+strings.TrimSpace(token))
	}
	if cookie, err := r.Cookie(tokenCookie); err == nil {
		h.Set("Authorization", bearer+" "+cookie.Value)
	}
	return h
}

// messageReader presents the client's messages as one request body.
type messageReader struct {
	conn *websocket.Conn
	// onClose is called when the client stops sending.
	onClose func()
}

func (m *messageReader) Read(b []byte) (int, error) {
	n, err := m.conn.Read(b)
	if err != nil {
		m.onClose()
		err = io.EOF
	}
	return n, err
}

func (m *messageReader) Close() error { return nil }

// lineWriter is an http.ResponseWriter that sends each line as a message. The status code is
// discarded.
type lineWriter struct {
	conn    *websocket.Conn
	header  http.Header
	partial []byte // the current, incomplete line
}

func (l *lineWriter) Header() http.Header { return l.header }

func (l *lineWriter) WriteHeader(int) {}

// Flush does nothing, because each line is sent as soon as it is complete.
func (l *lineWriter) Flush() {}

func (l *lineWriter) Write(b []byte) (int, error) {
	written := 0
	for {
		line, rest, ended := bytes.Cut(b, []byte("\n"))
		l.partial = append(l.partial, line...)
		written += len(line)
		if !ended {
			return written, nil
		}
		err := l.send(l.partial)
		l.partial = nil // an idle stream does not keep the memory of its largest line
		if err != nil {
			return written, err
		}
		written++
		b = rest
	}
}

// send sends a line unless it is empty.
func (l *lineWriter) send(line []byte) error {
	if len(line) == 0 {
		return nil
	}
	_, err := l.conn.Write(line)
	return err
}
