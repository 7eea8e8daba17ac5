package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/examples/raftdemo/demo"
)

// proposeTimeout bounds the replication of one line.
const proposeTimeout = 10 * time.Second

// reader serves one client. The client sends text or one of these commands:
//
//	/room NAME          switch to another room
//	/from NUMBER        replay the room's lines from that number
//	/say SENDER N TEXT  like TEXT, but deduplicated if it is resent
//
// Text that starts with a slash is escaped with a second slash.
type reader struct {
	h    *history
	s    *demo.Server
	conn net.Conn
	room string
	stop context.CancelFunc // stops the writing goroutine
}

// serve serves a client until it disconnects.
func (h *history) serve(s *demo.Server, conn net.Conn) {
	select {
	case <-s.Member.Started():
	case <-s.Context().Done():
		return
	}
	r := &reader{h: h, s: s, conn: conn, stop: func() {}}
	defer func() {
		_ = conn.Close() // unblocks a write to a slow client
		r.stop()
	}()
	r.follow(r.last())
	for lines := bufio.NewReaderSize(conn, maxLineBytes); ; {
		text, err := lines.ReadSlice('\n')
		if err == bufio.ErrBufferFull {
			r.sendError(fmt.Errorf("line exceeds %d bytes", maxLineBytes))
			for err == bufio.ErrBufferFull {
				_, err = lines.ReadSlice('\n')
			}
			text = nil
		}
		if err != nil {
			return
		}
		typed := strings.TrimRight(string(text), "\r\n")
		if typed == "" {
			continue
		}
		s.Handled.Add(1)
		if err := r.handleLine(typed); err != nil {
			r.sendError(err)
		}
	}
}

func (r *reader) last() (n uint64) {
	r.s.Member.ReadStale(func() { n = r.h.last })
	return n
}

func (r *reader) sendError(err error) { _, _ = fmt.Fprintf(r.conn, "ERROR: %v\n", err) }

func (r *reader) handleLine(typed string) error {
	name, rest, _ := strings.Cut(typed, " ")
	switch {
	case strings.HasPrefix(typed, "//"):
		return r.say(line{Value: typed[1:]})
	case !strings.HasPrefix(typed, "/"):
		return r.say(line{Value: typed})
	case name == "/room":
		r.room = strings.TrimSpace(rest)
		r.follow(r.last())
		return nil
	case name == "/from":
		n, err := strconv.ParseUint(strings.TrimSpace(rest), 10, 64)
		if err != nil {
			return fmt.Errorf("expected /from NUMBER, got %.60q", typed)
		}
		r.follow(max(n, 1) - 1)
		return nil
	case name == "/say":
		fields := strings.SplitN(rest, " ", 3)
		if len(fields) == 3 && fields[0] != "" {
			if n, err := strconv.ParseUint(fields[1], 10, 64); err == nil && n > 0 {
				return r.say(line{Port: fields[0], ID: n, Value: fields[2]})
			}
		}
		return fmt.Errorf("expected /say SENDER N TEXT, got %.60q", typed)
	}
	return fmt.Errorf("unknown command %.60s: use /room NAME or /from NUMBER, or // to start a "+
		"message with /", name)
}

// say replicates a line if this member is the leader. Clients send each line to all members.
func (r *reader) say(l line) error {
	if !r.s.Leads() {
		return nil
	}
	l.Op, l.Key = command.Set, r.room
	ctx, cancel := context.WithTimeout(r.s.Context(), proposeTimeout)
	defer cancel()
	_, err := r.s.Member.Propose(ctx, l.Append(nil))
	return err
}

// follow starts streaming the room's lines after sequence number n.
func (r *reader) follow(n uint64) {
	r.stop()
	ctx, cancel := context.WithCancel(r.s.Context())
	done := make(chan struct{})
	r.stop = func() {
		cancel()
		<-done
	}
	room := r.room
	go func() {
		defer close(done)
		r.send(ctx, n, room)
	}()
}

func (r *reader) send(ctx context.Context, n uint64, room string) {
	for ctx.Err() == nil {
		var lines []line
		changed, before := r.s.Member.Changed(), n
		r.s.Member.ReadStale(func() { lines, n = r.h.after(n, room) })
		var b strings.Builder
		for _, l := range lines {
			fmt.Fprintf(&b, "%d-%s\n", l.ID, l.Value)
		}
		if _, err := r.conn.Write([]byte(b.String())); err != nil {
			return
		}
		if n != before {
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
