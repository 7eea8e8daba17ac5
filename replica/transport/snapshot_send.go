package transport

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// SendSnapshot implements Transport.
func (t *GRPC) SendSnapshot(to group.MemberID, m *raftpb.Message, open func() (group.View, error)) {
	p := t.peer(to)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	t.running.Add(1)
	go func() {
		defer t.running.Done()
		if p == nil {
			t.handler.SnapshotSent(to, fmt.Errorf("failed to send snapshot to %s: %w", to,
				ErrNoAddress))
			return
		}
		if err := p.sendSnapshot(m, open); !errors.Is(err, errSuperseded) {
			t.handler.SnapshotSent(to, err)
		}
	}()
}

// errSuperseded cancels a transfer when another snapshot is requested for the same peer.
var errSuperseded = errors.New("superseded by a newer snapshot")

// sendSnapshot waits for a send slot, opens a view and streams it. It cancels any earlier transfer
// to the same peer.
func (p *peer) sendSnapshot(m *raftpb.Message, open func() (group.View, error)) error {
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	pause := p.supersedeSnapshot(cancel)
	if err := p.acquireSlot(ctx, pause); err != nil {
		return err
	}
	defer func() { <-p.t.sendSlots }()
	p.countTransfers(1)
	began := time.Now()
	err := p.streamView(ctx, m, open)
	p.countTransfers(-1)
	if p.t.cfg.StateSent != nil {
		p.t.cfg.StateSent(p.id, time.Since(began), err)
	}
	if cause := context.Cause(ctx); cause != nil && errors.Is(cause, errSuperseded) {
		return cause
	}
	p.mu.Lock()
	p.snapshotFailures++
	if err == nil {
		p.snapshotFailures = 0
	}
	p.mu.Unlock()
	return err
}

// countTransfers records the start or the end of a transfer. A superseded one may end after its
// successor has started.
func (p *peer) countTransfers(change int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transfers += change
	p.counts.SendingState, p.counts.Snapshot = p.transfers > 0, SnapshotProgress{}
}

// supersedeSnapshot cancels the previous transfer and registers cancel for the new one. It returns
// the backoff delay due to earlier failures.
func (p *peer) supersedeSnapshot(cancel context.CancelCauseFunc) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cancelSnapshot != nil {
		p.cancelSnapshot(errSuperseded)
	}
	p.cancelSnapshot = cancel
	if p.snapshotFailures == 0 {
		return 0
	}
	return min(snapshotRetryMin<<min(p.snapshotFailures-1, 16), snapshotRetryMax)
}

// acquireSlot sleeps for pause and then acquires a send slot, which the caller must release.
func (p *peer) acquireSlot(ctx context.Context, pause time.Duration) error {
	if pause > 0 && !wait.For(ctx, pause) {
		return context.Cause(ctx)
	}
	select {
	case p.t.sendSlots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *peer) streamView(ctx context.Context, m *raftpb.Message, open func() (
	group.View, error,
)) error {
	view, err := open()
	if err != nil {
		return fmt.Errorf("failed to open state machine snapshot: %w", err)
	}
	s := &snapshotSender{
		p: p, ctx: ctx, id: snapshotID{p.t.boot, p.t.snapshotSeq.Add(1)},
		message: withPosition(m, view.Position()), started: time.Now(),
	}
	s.log = p.t.cfg.Logger.With("to", p.id.String(), "state", s.id.String(),
		"index", view.Position().Index)
	if estimate := p.t.cfg.SnapshotBytes; estimate != nil {
		s.totalBytes = estimate()
	}
	s.log.Info("sending snapshot")
	if err = s.connect(); err == nil {
		_, err = view.WriteTo(s)
	}
	if err == nil {
		err = s.finish()
	}
	s.close(err)
	if err == nil {
		s.log.Info("sent snapshot", "bytes", s.bytes, "took", time.Since(s.started).String(),
			"streams", s.opened)
	}
	return errors.Join(err, view.Close())
}

// snapshotSender is the io.Writer to which a view is written. It splits the data into chunks and
// sends them, opening a new stream when one breaks. Chunks stay in window until they are
// acknowledged:
//
//	acknowledged | window                       | buf
//	             | sent on this stream | unsent | being filled
//	             ^ first                        ^ next
//
// It is used by one goroutine. Each stream also has a receiveAcks goroutine, which only receives.
type snapshotSender struct {
	p       *peer
	ctx     context.Context
	id      snapshotID
	message *raftpb.Message
	log     *slog.Logger
	started time.Time

	totalBytes int64 // estimated size of the snapshot; 0 if unknown
	// logged is the last progress message, and rateFrom the one before it.
	logged, rateFrom progressMark

	buf    *[]byte      // from framePool: space for a mark, then data; nil between chunks
	first  chunkMark    // start of window
	window []mem.Buffer // chunk frames; at most snapshotWindowChunks
	sent   int          // number of frames in window sent on the current stream
	next   chunkMark    // end of window

	bytes  int64
	stream *outStream // nil while disconnected
	opened int        // number of streams opened
	tries  int        // connection attempts since the last progress
	broken time.Time  // first disconnect since the last progress, or zero
}

// outStream is the sending end of a snapshot stream that the receiver has accepted.
type outStream struct {
	grpc.ClientStream
	conn   *grpc.ClientConn
	cancel context.CancelCauseFunc
	// acks delivers the receiver's acknowledgments and is closed when the stream ends. After that,
	// err holds the reason, or nil if the snapshot was installed.
	acks chan chunkMark
	err  error
}

// Write implements io.Writer.
func (s *snapshotSender) Write(b []byte) (int, error) {
	written := 0
	for len(b) > 0 {
		if s.buf == nil {
			s.buf = framePool.Get(chunkMarkBytes + SnapshotChunkBytes)
			*s.buf = (*s.buf)[:chunkMarkBytes]
		}
		n := min(len(b), chunkMarkBytes+SnapshotChunkBytes-len(*s.buf))
		*s.buf = append(*s.buf, b[:n]...)
		b = b[n:]
		written += n
		if len(*s.buf) == chunkMarkBytes+SnapshotChunkBytes {
			if err := s.flushChunk(); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

// flushChunk sends the data in buf and blocks until the window has space for another chunk.
func (s *snapshotSender) flushChunk() error {
	if s.buf == nil {
		return nil
	}
	data := (*s.buf)[chunkDataOffset:]
	s.next.sum = crc32.Update(s.next.sum, castagnoli, data)
	s.next.put(frameSnapshotChunk, *s.buf)
	s.next.chunk++
	s.window = append(s.window, mem.NewBuffer(s.buf, framePool))
	s.buf = nil
	s.bytes += int64(len(data))
	defer s.reportProgress()
	return s.withStream(func() error {
		if err := s.sendWindow(); err != nil {
			return err
		}
		return s.awaitWindow()
	})
}

// finish sends the end frame and waits until the receiver has installed the snapshot.
func (s *snapshotSender) finish() error {
	if err := s.flushChunk(); err != nil {
		return err
	}
	return s.withStream(func() error {
		if err := s.sendWindow(); err != nil {
			return err
		}
		if err := s.stream.send(mem.SliceBuffer(s.next.encode(frameSnapshotEnd))); err != nil {
			return err
		}
		for range s.stream.acks {
		}
		return s.stream.err
	})
}

// withStream calls work with an open stream. If the stream breaks, it reconnects and calls work
// again, until snapshotResumeTimeout passes without progress.
func (s *snapshotSender) withStream(work func() error) error {
	for {
		err := s.connect()
		if err != nil {
			return err
		}
		if err = work(); err == nil {
			return nil
		}
		if isFinal(err) || s.ctx.Err() != nil {
			return errors.Join(err, context.Cause(s.ctx))
		}
		s.log.Warn("snapshot stream interrupted", "chunk", s.first.chunk, "error", err)
		s.closeStream()
		if !s.broken.IsZero() && time.Since(s.broken) >= snapshotResumeTimeout {
			return fmt.Errorf(
				"the snapshot stream was interrupted and did not resume within %v: %w",
				snapshotResumeTimeout, err)
		}
	}
}

// isFinal reports whether err is a rejection by the receiver, as opposed to a network failure.
func isFinal(err error) bool {
	c := status.Code(err)
	return errors.Is(err, ErrRefused) || errors.Is(err, errReceiverReset) || c == codes.Aborted ||
		c == codes.InvalidArgument
}

// errReceiverReset ends a transfer when the receiver no longer has the chunks it acknowledged.
var errReceiverReset = errors.New(
	"cannot resume snapshot transfer: the receiver restarted and lost the chunks it had received")

// connect ensures that a stream is open. For the first stream it tries each URL once. For later
// streams it retries until snapshotResumeTimeout passes without progress.
func (s *snapshotSender) connect() error {
	s.p.mu.Lock()
	good, urls := s.p.goodURL, max(1, len(s.p.urls))
	s.p.mu.Unlock()
	for s.stream == nil {
		if err := s.waitBackoff(); err != nil {
			return err
		}
		err := s.openAt(good + s.tries)
		s.tries++
		switch {
		case err == nil:
			if s.opened++; s.opened > 1 {
				s.log.Info("resuming snapshot transfer", "chunk", s.first.chunk)
			}
		case s.ctx.Err() != nil:
			return context.Cause(s.ctx)
		case isFinal(err), s.opened == 0 && s.tries >= urls:
			return err
		case s.opened > 0 && time.Since(s.broken) >= snapshotResumeTimeout:
			return fmt.Errorf(
				"the snapshot stream was interrupted and did not resume within %v: %w",
				snapshotResumeTimeout, err)
		}
	}
	return nil
}

// waitBackoff sleeps between reconnection attempts that make no progress.
func (s *snapshotSender) waitBackoff() error {
	if s.opened == 0 || s.tries == 0 {
		return nil
	}
	if !wait.For(s.ctx, backoff(s.tries, s.p.t.cfg.Random())) {
		return context.Cause(s.ctx)
	}
	return nil
}

// openAt opens a stream to one URL and learns from the first acknowledgment where to resume. The
// stream has its own connection, so that Raft messages are not queued behind snapshot data.
func (s *snapshotSender) openAt(try int) error {
	first, err := snapshotHeader{id: s.id, first: s.first.chunk, message: s.message}.encode()
	if err != nil {
		return err
	}
	conn, err := s.p.dial(try)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(s.ctx)
	late := time.AfterFunc(snapshotIdleTimeout, func() {
		cancel(fmt.Errorf("no response within %v", snapshotIdleTimeout))
	})
	defer late.Stop()
	cs, err := s.p.open(ctx, cancel, conn, &snapshotStream)
	if err != nil {
		cancel(nil)
		_ = conn.Close()
		return err
	}
	st := &outStream{
		ClientStream: cs, conn: conn, cancel: cancel,
		acks: make(chan chunkMark, snapshotWindowChunks),
	}
	s.p.t.running.Add(1)
	go func() {
		defer s.p.t.running.Done()
		st.receiveAcks()
	}()
	s.stream, s.sent = st, 0
	err = st.send(mem.SliceBuffer(first))
	if err == nil {
		if mark, ok := <-st.acks; ok {
			err = s.handleAck(mark)
		} else if err = st.err; err == nil {
			return nil // already installed; the earlier done frame was lost
		}
	}
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = errors.Join(err, cause)
		}
		s.closeStream()
	}
	return err
}

// receiveAcks reads the receiver's frames until the stream ends.
func (st *outStream) receiveAcks() {
	defer close(st.acks)
	for {
		frame, err := receive(st)
		if err != nil {
			st.err = decodeRejection(err)
			if errors.Is(err, io.EOF) {
				st.err = io.ErrUnexpectedEOF
			}
			return
		}
		kind, mark, _, err := decodeSnapshotFrame(frame.ReadOnlyData())
		frame.Free()
		switch {
		case err == nil && kind == frameSnapshotDone:
			return
		case err != nil || kind != frameSnapshotAck:
			st.err = errors.Join(fmt.Errorf("snapshot response: %w: frame type %d",
				group.ErrMalformed,
				kind), err)
			return
		}
		select {
		case st.acks <- mark:
		case <-st.Context().Done():
			st.err = context.Cause(st.Context())
			return
		}
	}
}

// send sends a frame. If the stream has ended, it returns the receiver's status instead of io.EOF.
func (st *outStream) send(frame mem.Buffer) error {
	err := st.SendMsg(frame)
	if !errors.Is(err, io.EOF) {
		return err
	}
	for range st.acks {
	}
	return st.err
}

// sendWindow sends the chunks not yet sent on the current stream, subject to the shared rate limit.
func (s *snapshotSender) sendWindow() error {
	for ; s.sent < len(s.window); s.sent++ {
		if err := s.p.t.limiter.wait(s.ctx, s.window[s.sent].Len()); err != nil {
			return err
		}
		if err := s.stream.send(s.window[s.sent]); err != nil {
			return err
		}
	}
	return nil
}

// awaitWindow processes pending acknowledgments and blocks while the window is full.
func (s *snapshotSender) awaitWindow() error {
	for {
		if len(s.window) < snapshotWindowChunks {
			select {
			case mark, ok := <-s.stream.acks:
				if !ok {
					return s.prematureEnd()
				}
				if err := s.handleAck(mark); err != nil {
					return err
				}
				continue
			default:
				return nil
			}
		}
		mark, ok := <-s.stream.acks
		if !ok {
			return s.prematureEnd()
		}
		if err := s.handleAck(mark); err != nil {
			return err
		}
	}
}

// prematureEnd returns the error for a stream that ended before the whole snapshot was sent.
func (s *snapshotSender) prematureEnd() error {
	if s.stream.err == nil {
		return fmt.Errorf("snapshot response: %w: done frame before the end of the snapshot",
			group.ErrMalformed)
	}
	return s.stream.err
}

// handleAck verifies an acknowledgment and releases the chunks that it covers.
func (s *snapshotSender) handleAck(mark chunkMark) error {
	if mark.chunk < s.first.chunk || mark.chunk > s.next.chunk {
		return fmt.Errorf("%w: the receiver has %d chunks, "+
			"but the sender can resume only from chunk %d to %d", errReceiverReset, mark.chunk,
			s.first.chunk, s.next.chunk)
	}
	n := int(mark.chunk - s.first.chunk)
	sum := s.first.sum
	if n > 0 {
		s.tries, s.broken = 0, time.Time{}
		_, at, _, err := decodeSnapshotFrame(s.window[n-1].ReadOnlyData())
		if err != nil {
			return err
		}
		sum = at.sum
	}
	if sum != mark.sum {
		return fmt.Errorf("%w: its checksum of %d chunks is %08x, expected %08x", errReceiverReset,
			mark.chunk, mark.sum, sum)
	}
	for i, frame := range s.window[:n] {
		frame.Free()
		s.window[i] = nil
	}
	s.window = s.window[n:]
	s.sent = max(0, s.sent-n)
	s.first = mark
	return nil
}

// closeStream closes the current stream, if any.
func (s *snapshotSender) closeStream() {
	if s.stream == nil {
		return
	}
	s.stream.cancel(nil)
	for range s.stream.acks {
	}
	_ = s.stream.conn.Close()
	s.stream = nil
	if s.broken.IsZero() {
		s.broken = time.Now()
	}
}

// close ends the transfer. After an error it sends an abort frame, because the receiver would
// otherwise wait for the transfer to resume.
func (s *snapshotSender) close(err error) {
	if err != nil && s.stream != nil && s.ctx.Err() == nil && !isFinal(err) {
		if s.stream.send(mem.SliceBuffer{frameSnapshotAbort}) == nil &&
			s.stream.CloseSend() == nil {
			late := time.AfterFunc(dialDeadline, func() { s.stream.cancel(nil) })
			for range s.stream.acks {
			}
			late.Stop()
		}
	}
	s.closeStream()
}
