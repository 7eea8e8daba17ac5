package transport

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// incomingSnapshot holds the current or most recent incoming snapshot. Only one is received at a
// time.
type incomingSnapshot struct {
	mu       sync.Mutex
	receiver *snapshotReceiver // nil before the first snapshot
}

// snapshotReceiver is an incoming snapshot transfer, which may span several streams. One stream at
// a time feeds it, and the Handler reads from it.
type snapshotReceiver struct {
	from    group.MemberID
	id      snapshotID
	message *raftpb.Message

	ctx      context.Context // canceled when the transfer is abandoned
	cancel   context.CancelCauseFunc
	chunks   chan mem.Buffer // from the feeding stream to the reader; unbuffered
	complete chan struct{}   // closed after the last chunk
	done     chan struct{}   // closed when the Handler has returned
	err      error           // the Handler's result; set before done is closed

	next chunkMark // next expected chunk; owned by the feeding stream

	mu     sync.Mutex
	feeder *feeder     // nil while no stream is attached
	expiry *time.Timer // abandons the transfer; stopped while a stream is attached
}

// feeder represents one stream's exclusive right to feed a snapshotReceiver.
type feeder struct {
	leave   chan struct{} // closed when another stream is waiting to attach
	evicted bool          // leave has been closed
	left    chan struct{} // closed by detach
}

var (
	errDisplaced = errors.New("superseded by another snapshot")
	errAborted   = errors.New("the sender aborted the snapshot transfer")
)

// receiverFor returns the transfer that a stream header refers to. It either resumes the current
// transfer or cancels it and starts a new one.
func (t *GRPC) receiverFor(
	ctx context.Context, from group.MemberID, o snapshotHeader,
) (*snapshotReceiver, error) {
	for {
		old, r, err := t.findReceiver(from, o)
		if r != nil || err != nil {
			return r, err
		}
		old.cancel(errDisplaced)
		select {
		case <-old.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// findReceiver returns either the transfer r that a stream header refers to, or an older transfer
// that must be canceled first.
func (t *GRPC) findReceiver(from group.MemberID, o snapshotHeader) (old, r *snapshotReceiver,
	err error) {
	t.incoming.mu.Lock()
	defer t.incoming.mu.Unlock()
	old = t.incoming.receiver
	switch {
	case old != nil && old.same(from, o):
		return nil, old, nil
	case old != nil && !old.ended():
		if old.from != from && old.fed() && old.message.GetTerm() >= o.message.GetTerm() {
			return nil, nil, status.Errorf(codes.Aborted,
				"already receiving a snapshot from member %s",
				old.from)
		}
		return old, nil, nil
	case o.first > 0:
		return nil, nil, status.Errorf(codes.Aborted,
			"cannot resume after chunk %d of snapshot %s: the receiver no longer has the earlier "+
				"chunks, probably because it restarted", o.first, o.id)
	}
	t.incoming.receiver = t.startReceiver(from, o)
	return nil, t.incoming.receiver, nil
}

// startReceiver starts a transfer and runs Handler.HandleSnapshot on it in a new goroutine.
func (t *GRPC) startReceiver(from group.MemberID, o snapshotHeader) *snapshotReceiver {
	r := &snapshotReceiver{
		from: from, id: o.id, message: o.message,
		chunks: make(chan mem.Buffer), complete: make(chan struct{}), done: make(chan struct{}),
	}
	r.ctx, r.cancel = context.WithCancelCause(t.ctx)
	t.running.Add(1) // safe: Close waits for stream handlers before it calls running.Wait
	go func() {
		defer t.running.Done()
		defer close(r.done)
		r.err = t.handler.HandleSnapshot(r.ctx, from, o.message, &snapshotReader{r: r})
		if r.err != nil {
			t.cfg.Logger.Warn("failed to receive snapshot", "from", from.String(),
				"state", o.id.String(),
				"error", r.err)
		}
		r.cancel(nil)
	}()
	return r
}

// same reports whether a stream header resumes this transfer.
func (r *snapshotReceiver) same(from group.MemberID, o snapshotHeader) bool {
	a, b := r.message.GetSnapshot().GetMetadata(), o.message.GetSnapshot().GetMetadata()
	return r.from == from && r.id == o.id && a.GetIndex() == b.GetIndex() &&
		a.GetTerm() == b.GetTerm()
}

func (r *snapshotReceiver) fed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.feeder != nil
}

func (r *snapshotReceiver) ended() bool { return wait.IsClosed(r.done) }

// attach makes the calling stream the feeder until it calls detach. It evicts the current feeder,
// if any, and waits for it to leave.
func (r *snapshotReceiver) attach(ctx context.Context) (*feeder, error) {
	for {
		r.mu.Lock()
		old := r.feeder
		if old == nil {
			defer r.mu.Unlock()
			r.feeder = &feeder{leave: make(chan struct{}), left: make(chan struct{})}
			if r.expiry != nil {
				r.expiry.Stop()
			}
			return r.feeder, nil
		}
		if !old.evicted {
			old.evicted = true
			close(old.leave)
		}
		r.mu.Unlock()
		select {
		case <-old.left:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// detach releases the feeder role. An incomplete transfer is kept for snapshotResumeTimeout.
func (r *snapshotReceiver) detach() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.feeder.left)
	r.feeder = nil
	if !wait.IsClosed(r.complete) && !r.ended() {
		r.expiry = time.AfterFunc(snapshotResumeTimeout, func() {
			r.cancel(fmt.Errorf("%w: the snapshot stream was interrupted and did not resume "+
				"within %v",
				io.ErrUnexpectedEOF, snapshotResumeTimeout))
		})
	}
}

// snapshotReader presents the chunks of a snapshot as an io.Reader. It blocks while no stream is
// attached.
type snapshotReader struct {
	r     *snapshotReceiver
	chunk mem.Buffer // nil between chunks
	rest  []byte     // unread part of chunk
}

// Context ends when the transfer is canceled. A state machine that continues to work after its last
// read can stop then.
func (s *snapshotReader) Context() context.Context { return s.r.ctx }

// Read implements io.Reader.
func (s *snapshotReader) Read(p []byte) (int, error) {
	if s.chunk == nil {
		select {
		case s.chunk = <-s.r.chunks:
			s.rest = s.chunk.ReadOnlyData()
		case <-s.r.complete:
			return 0, io.EOF
		case <-s.r.ctx.Done():
			return 0, context.Cause(s.r.ctx)
		}
	}
	n := copy(p, s.rest)
	if s.rest = s.rest[n:]; len(s.rest) == 0 {
		s.chunk.Free()
		s.chunk = nil
	}
	return n, nil
}

// inStream is the receiving end of a snapshot stream.
type inStream struct {
	grpc.ServerStream
	t      *GRPC
	from   group.MemberID
	frames chan mem.Buffer // unbuffered; closed when the stream ends
	err    error           // set before frames is closed
}

// serveSnapshot serves one snapshot stream until the snapshot is installed or the stream ends.
func (t *GRPC) serveSnapshot(stream grpc.ServerStream) error {
	from, err := t.handshake(stream.Context())
	if err != nil {
		return err
	}
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	s := &inStream{ServerStream: stream, t: t, from: from, frames: make(chan mem.Buffer)}
	t.running.Add(1)
	go func() {
		defer t.running.Done()
		s.runFrames()
	}()
	idle := time.NewTimer(snapshotIdleTimeout)
	defer idle.Stop()
	var first mem.Buffer
	select {
	case first = <-s.frames:
		if first == nil {
			return s.err
		}
	case <-idle.C:
		return status.Errorf(codes.DeadlineExceeded, "no snapshot data received for %v",
			snapshotIdleTimeout)
	}
	opening, err := decodeSnapshotHeader(first.ReadOnlyData())
	first.Free()
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	r, err := t.receiverFor(stream.Context(), from, opening)
	if err != nil {
		return err
	}
	hold, err := r.attach(stream.Context())
	if err != nil {
		return err
	}
	defer r.detach()
	if opening.first > r.next.chunk {
		return status.Errorf(codes.Aborted,
			"cannot resume at chunk %d of snapshot %s: the sender has discarded the chunks "+
				"before %d", r.next.chunk,
			r.id, opening.first)
	}
	return s.feed(r, hold, idle)
}

// runFrames receives frames until the stream's handler returns or the sender disconnects.
func (s *inStream) runFrames() {
	defer close(s.frames)
	for {
		var frame mem.Buffer
		if frame, s.err = receive(s); s.err != nil {
			if errors.Is(s.err, io.EOF) {
				s.err = status.Error(codes.Unavailable,
					"the stream ended before the snapshot was complete")
			}
			return
		}
		s.t.countReceived(s.from, frame.Len())
		select {
		case s.frames <- frame:
		case <-s.Context().Done():
			s.err = s.Context().Err()
			return
		}
	}
}

// feed passes the stream's chunks to r. Time spent waiting for the Handler does not count toward
// the idle timeout.
func (s *inStream) feed(r *snapshotReceiver, hold *feeder, idle *time.Timer) error {
	if err := s.send(r.next.encode(frameSnapshotAck)); err != nil {
		return err
	}
	for !wait.IsClosed(r.complete) {
		idle.Reset(snapshotIdleTimeout)
		select {
		case frame := <-s.frames:
			if frame == nil {
				return s.err
			}
			if err := s.handleFrame(r, hold, frame); err != nil {
				return err
			}
		case <-idle.C:
			s.t.cfg.Logger.Warn("closed an idle snapshot stream: no data received from the sender",
				"from", s.from.String(), "after", snapshotIdleTimeout)
			return status.Errorf(codes.DeadlineExceeded, "no snapshot data received for %v",
				snapshotIdleTimeout)
		case <-hold.leave:
			return errAnotherStream
		case <-r.done:
			return r.abortStatus()
		}
	}
	select {
	case <-r.done:
	case <-hold.leave:
		return errAnotherStream
	case <-s.Context().Done():
		return s.Context().Err()
	}
	if r.err != nil {
		return r.abortStatus()
	}
	return s.send([]byte{frameSnapshotDone})
}

var errAnotherStream = status.Error(codes.Unavailable,
	"superseded by another stream for this snapshot")

// abortStatus returns the status for a stream whose Handler failed or returned early.
func (r *snapshotReceiver) abortStatus() error {
	if r.err == nil {
		return status.Error(codes.Aborted, "the receiver did not read the entire snapshot")
	}
	return status.Error(codes.Aborted, r.err.Error())
}

// handleFrame processes one frame and frees it.
func (s *inStream) handleFrame(r *snapshotReceiver, hold *feeder, frame mem.Buffer) error {
	defer frame.Free()
	kind, mark, data, err := decodeSnapshotFrame(frame.ReadOnlyData())
	switch {
	case err != nil:
		return status.Error(codes.InvalidArgument, err.Error())
	case kind == frameSnapshotAbort:
		r.cancel(errAborted)
		<-r.done
		return r.abortStatus()
	case kind == frameSnapshotEnd && mark == r.next:
		close(r.complete)
		return nil
	case kind == frameSnapshotChunk && mark.chunk == r.next.chunk:
		if sum := crc32.Update(r.next.sum, castagnoli, data); sum != mark.sum {
			return status.Errorf(codes.DataLoss,
				"snapshot chunk %d was corrupted in transit: checksum is %08x, expected %08x",
				mark.chunk, sum, mark.sum)
		}
		return s.deliver(r, hold, frame.Slice(chunkDataOffset, frame.Len()), mark.sum)
	}
	return status.Errorf(codes.InvalidArgument,
		"unexpected snapshot frame of type %d at chunk %d with checksum %08x, expected chunk %d "+
			"with checksum %08x",
		kind, mark.chunk, mark.sum, r.next.chunk, r.next.sum)
}

// deliver passes a chunk to the reader and sends an acknowledgment every snapshotAckInterval
// chunks.
func (s *inStream) deliver(r *snapshotReceiver, hold *feeder, data mem.Buffer, sum uint32) error {
	select {
	case r.chunks <- data:
	case <-r.done:
		return r.abortStatus()
	case <-hold.leave:
		return errAnotherStream
	case <-s.Context().Done():
		return s.Context().Err()
	}
	r.next = chunkMark{r.next.chunk + 1, sum}
	if r.next.chunk%snapshotAckInterval != 0 {
		return nil
	}
	return s.send(r.next.encode(frameSnapshotAck))
}

func (s *inStream) send(frame []byte) error { return s.SendMsg(mem.SliceBuffer(frame)) }
