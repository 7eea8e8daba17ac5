package keys

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// progressInterval is the time between two reports of a read of the archive. They also keep
	// the client from timing out.
	progressInterval = 250 * time.Millisecond
	// maxSendTime is how long a client that has stopped reading keeps its memory and disk space.
	maxSendTime = time.Minute
	// maxDelayOfOthers is how long a replay waits for its client in all, while another one waits.
	maxDelayOfOthers = 10 * time.Second
)

// ErrArchiveRead is returned, wrapped, if the member could not read its archive. A retry or another
// member may succeed.
var ErrArchiveRead = errors.New("failed to read the compacted history")

// Errors that end the read of a slow client.
var (
	errSlowClient = errors.New("the read of the archive was stopped, because the client did not " +
		"receive a response for a minute")
	errDelaysOthers = errors.New("the replay of the archive was stopped, because the client " +
		"receives slowly and another one is waiting: retry, and write the output to a file")
)

// Archive has the history that a member has compacted.
type Archive interface {
	// Walk visits steps until the visitor is done, as restore.Walk does. It may wait for other
	// calls. It may also start again after a step has failed, so the visitor must not repeat what
	// it has sent.
	Walk(context.Context, Walk) error
}

// Walk is one read of an Archive.
type Walk struct {
	// Client names the caller. The reads of one client do not queue before those of another.
	Client string
	// Keys is the only range that the visitor may read.
	Keys     mvcc.Selection
	From     archive.Point
	Progress archive.Progress
	Visit    func(context.Context, Step) (done bool, err error)
}

// Step is a state that a Walk passes through.
type Step struct {
	restore.Step
	// IsIndex is set if the archive may reach further back than this step. The visitor must then
	// return store.ErrCompacted instead of reporting a gap.
	IsIndex bool
	// IsAwaited, if set, reports whether another client waits for the Walk to end.
	IsAwaited func() bool
}

// hideArchiveError logs a failed read of the archive. Its details name the member's paths and
// buckets, so only the root role receives them.
func (s *Service) hideArchiveError(ctx context.Context, err error) error {
	if !errors.Is(err, ErrArchiveRead) || errors.Is(err, errDelaysOthers) {
		return err
	}
	s.Local.Logger.Warn("failed to serve a read of the past", "error", err)
	_, denied := s.Auth.AllowCaller(ctx, auth.CallerFrom(ctx), (*auth.State).RequireAdmin)
	if denied == nil {
		return err
	}
	return fmt.Errorf("%w: retry, or ask an administrator to check the member's log",
		ErrArchiveRead)
}

// walkArchive walks the archive on another goroutine, and waits for it. Meanwhile it sends the
// responses of visit, and the progress. A client that blocks send thus cannot hold the archive.
func walkArchive[Resp any](
	ctx context.Context, a Archive, walk Walk,
	progress func(*keyspb.ArchiveProgress) Resp, send func(Resp) error,
	visit func(ctx context.Context, step Step, send func(Resp) error) (bool, error),
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var doneBytes, totalBytes atomic.Int64
	walk.Progress = func(done, total int64) {
		doneBytes.Store(done)
		totalBytes.Store(total)
	}
	responses, ended := make(chan Resp), make(chan error, 1)
	var delayedOthers time.Duration
	walk.Visit = func(ctx context.Context, step Step) (bool, error) {
		return visit(ctx, step, func(resp Resp) error {
			return forward(ctx, responses, resp, step, &delayedOthers)
		})
	}
	go func() { ended <- a.Walk(ctx, walk) }()
	tick := time.Tick(progressInterval)
	for resp := progress(&keyspb.ArchiveProgress{}); ; {
		if err := send(resp); err != nil {
			cancel(err)
			<-ended
			return err
		}
		select {
		case resp = <-responses:
		case <-tick:
			resp = progress(&keyspb.ArchiveProgress{
				DoneBytes: doneBytes.Load(), TotalBytes: totalBytes.Load(),
			})
		case err := <-ended:
			isDefinite := errors.Is(err, archive.ErrNoSuchState) || errors.Is(err, ErrNoHistory)
			if err == nil || isDefinite || ctx.Err() != nil {
				return err
			}
			return fmt.Errorf("%w: %w", ErrArchiveRead, err)
		}
	}
}

// forward waits until the sender has taken a response. It adds the time for which that has delayed
// another client to delayed, and fails if the client is too slow.
func forward[Resp any](
	ctx context.Context, to chan<- Resp, resp Resp, step Step, delayed *time.Duration,
) error {
	for began := time.Now(); time.Since(began) < maxSendTime; {
		waitedFrom, isTaken := time.Now(), false
		select {
		case to <- resp:
			isTaken = true
		case <-time.After(progressInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if step.IsAwaited != nil && step.IsAwaited() {
			*delayed += time.Since(waitedFrom)
		}
		switch {
		case *delayed > maxDelayOfOthers:
			return errDelaysOthers
		case isTaken:
			return nil
		}
	}
	return errSlowClient
}
