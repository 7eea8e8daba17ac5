package leasecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// errLockHeld is returned when the lock was not acquired within acquireOptions.Wait.
var errLockHeld = errors.New("held by another client")

// acquireOptions describes the lock or election to wait for.
type acquireOptions struct {
	Name, Value string
	// TTL is the time from the last keep-alive until ownership expires. RequestTimeout limits each
	// request.
	TTL, RequestTimeout time.Duration
	// Wait limits the time spent waiting for other clients. Zero means no limit, unless Nonblock is
	// set.
	Wait     time.Duration
	Nonblock bool
	// HasCommand is set if a child process runs while the lock is held. The process needs time to
	// exit before another client can acquire the lock.
	HasCommand bool
	ErrOut     io.Writer // receives notices while waiting; may be nil
}

// processIdentity returns the value of the lock key, which lets an operator locate the holder.
func processIdentity() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown host"
	}
	return fmt.Sprintf("%s, process %d", host, os.Getpid())
}

// acquire joins the queue for a lock or election and waits for ownership. The caller must close the
// session if it is not nil, even after an error.
func acquire(ctx context.Context, c *client.Client, w acquireOptions) (*session.Session,
	*session.Turn, error) {
	cfg := session.Config{TTL: w.TTL, RequestTimeout: w.RequestTimeout}
	if w.HasCommand {
		cfg.Notice = cfg.TTL / 4
	}
	s, err := session.Open(ctx, c, cfg)
	if err != nil {
		return nil, nil, err
	}
	joining, cancel := w.limitRequest(ctx)
	defer cancel()
	t, err := s.Queue(joining, w.Name, []byte(w.Value))
	if err != nil {
		return s, nil, err
	}
	return s, t, w.await(ctx, c, t)
}

// limitRequest returns the context for a request. A session otherwise retries it for as long as its
// lease lasts, which suits only a caller that waits without a limit.
func (w *acquireOptions) limitRequest(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.Wait == 0 && !w.Nonblock {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, w.RequestTimeout, usage.Unavailable(progname.Errorf(
		"no request succeeded within %v: run \"kvorum status\", or increase --timeout",
		w.RequestTimeout)))
}

// await blocks until t is first in its queue, or until Wait has passed.
func (w *acquireOptions) await(ctx context.Context, c *client.Client, t *session.Turn) error {
	if w.Wait == 0 && !w.Nonblock {
		return t.Wait(ctx, w.reportBlocker)
	}
	if w.Wait > 0 {
		waiting, stop := context.WithTimeoutCause(ctx, w.Wait, errLockHeld)
		defer stop()
		if err := t.Wait(waiting, w.reportBlocker); !errors.Is(err, errLockHeld) {
			return err
		}
	}
	// The clock cannot tell a held lock from a slow link or an outage, so a read decides.
	ctx, cancel := w.limitRequest(ctx)
	defer cancel()
	before, err := t.Blocker(ctx)
	if err != nil || before == nil {
		return err
	}
	// The oldest key decides, because the key just ahead may be a client that is blocked too.
	holder, err := session.Current(ctx, c, w.Name)
	switch {
	case err != nil:
		return err
	case holder == nil || holder.Token > t.Token:
		return session.ErrDeleted
	case holder.Token == t.Token:
		return nil // the lock has been released in the meantime
	}
	blocker := w.blocker(holder.Key, holder.Lease)
	switch {
	case !isLockKey(holder.Key, holder.Lease):
		// No other client runs the job, so --conflict-exit-code must not hide this.
		return errors.New(blocker)
	case w.Wait == 0:
		return fmt.Errorf("%w: %s", errLockHeld, blocker)
	}
	return fmt.Errorf("still %w after %v: %s", errLockHeld, w.Wait, blocker)
}

// isLockKey reports whether a key belongs to a lock or an election, whose keys are named after
// their lease. Any other key under the name blocks the queue too.
func isLockKey(key []byte, lease int64) bool {
	return lease != 0 && bytes.HasSuffix(key, fmt.Appendf(nil, "/%x", lease))
}

// reportBlocker prints a notice if the key ahead in the queue is not an ordinary holder of this
// lock.
func (w *acquireOptions) reportBlocker(before *mvccpb.KeyValue) {
	if w.ErrOut != nil && (before.Lease == 0 || w.nestedName(before.Key) != "") {
		fmt.Fprintln(w.ErrOut, progname.Adapt("kvorum: waiting: ")+w.blocker(before.Key,
			before.Lease))
	}
}

// nestedName returns the name of the lock or election to which the key belongs, if that name is
// nested under w.Name. Otherwise it returns "". A client waits for all keys under its name,
// including those of nested names.
func (w *acquireOptions) nestedName(key []byte) string {
	if last := bytes.LastIndexByte(key, '/'); last > len(w.Name) {
		return string(key[:last])
	}
	return ""
}

// blocker describes the key that is being waited for.
func (w *acquireOptions) blocker(key []byte, lease int64) string {
	const remedy = "use another NAME, or delete the key if it is not needed"
	quoted, nested := terminal.Quote(key), w.nestedName(key)
	switch {
	case lease == 0:
		return fmt.Sprintf("blocked by the key %s, which has no lease, so it is not a lock and "+
			"never expires; %s", quoted, remedy)
	case !isLockKey(key, lease):
		return fmt.Sprintf("blocked by the key %s, which is not a lock; %s", quoted, remedy)
	case nested != "":
		return fmt.Sprintf("blocked by the holder of %s, which is nested under %s/: use names "+
			"that are not nested in each other", terminal.Quote([]byte(nested)),
			terminal.Quote([]byte(w.Name)))
	}
	return "the holder's key is " + quoted
}
