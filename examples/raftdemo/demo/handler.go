package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
)

const (
	// commandTimeout bounds one command.
	commandTimeout = 10 * time.Second
	// maxDatagramBytes is the maximum UDP payload size.
	maxDatagramBytes = 65507
)

// Store is the state machine that Handler serves.
type Store interface {
	// Get returns a key's value, or "" if it has none. It never runs concurrently with Apply.
	Get(key string) (string, error)
	// Check returns an error if a command is invalid regardless of the current state.
	Check(command.Command) error
}

// Handler returns the connection handler for kvstore and diskstorage. A get is a linearizable read,
// or a replicated command if logReads is set.
//
// raft-demo's clients send a request with a UDP port to all members, and only the leader responds,
// over UDP. Any member responds to a request without a port, on the same connection.
func Handler(store Store, logReads bool) func(*Server, net.Conn) {
	return func(s *Server, conn net.Conn) {
		a := connHandler{s: s, store: store, logReads: logReads, conn: conn}
		defer a.close()
		r := command.NewReader(conn)
		for {
			c, err := r.Next()
			refused := errors.Is(err, command.ErrMalformed) || errors.Is(err, command.ErrTooLong)
			if err != nil && !refused {
				return
			}
			s.Handled.Add(1)
			if c.Port != "" && !s.Leads() {
				continue
			}
			value := ""
			if err == nil {
				value, err = a.execute(c)
			}
			if a.reply(c.Port, value, err) != nil {
				return
			}
		}
	}
}

// connHandler serves one connection.
type connHandler struct {
	s        *Server
	store    Store
	logReads bool
	conn     net.Conn

	// datagrams is connected to port, the destination of the last UDP response.
	datagrams net.Conn
	port      string
}

func (a *connHandler) execute(c command.Command) (value string, err error) {
	if err := a.store.Check(c); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(a.s.ctx, commandTimeout)
	defer cancel()
	if c.Op == command.Get && !a.logReads {
		var failed error
		err := a.s.Member.Read(ctx, func() { value, failed = a.store.Get(c.Key) })
		return value, errors.Join(err, failed)
	}
	result, err := a.s.Member.Propose(ctx, c.Append(nil))
	return string(result), err
}

// reply sends the line "OK: value" or "ERROR: reason". It returns an error if the connection is no
// longer usable.
func (a *connHandler) reply(port, value string, err error) error {
	text := "OK: " + value + "\n"
	if err != nil {
		text = "ERROR: " + strings.ReplaceAll(err.Error(), "\n", " ") + "\n"
	}
	if port == "" {
		_, err := io.WriteString(a.conn, text)
		return err
	}
	if len(text) > maxDatagramBytes {
		text = fmt.Sprintf("ERROR: a value of %d bytes does not fit in a datagram: omit the port "+
			"to receive the response over TCP\n", len(value))
	}
	if err := a.dial(port); err != nil {
		return a.reply("", "", err)
	}
	_, _ = io.WriteString(a.datagrams, text) // a departed client is detected on its TCP connection
	return nil
}

// dial connects datagrams to the given port on the client's host.
func (a *connHandler) dial(port string) error {
	if port == a.port {
		return nil
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("invalid UDP port %.20q", port)
	}
	a.close()
	host, _, _ := net.SplitHostPort(a.conn.RemoteAddr().String())
	to, err := net.Dial("udp", net.JoinHostPort(host, port))
	if err == nil {
		a.datagrams, a.port = to, port
	}
	return err
}

func (a *connHandler) close() {
	if a.datagrams != nil {
		_ = a.datagrams.Close()
	}
	a.datagrams, a.port = nil, ""
}
