package leasecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// errLockHeld is returned when the lock was not acquired within acquireOptions.Wait.
var errLockHeld = errors.New("still held by another client")

// acquireOptions describes the lock or election to wait for.
type acquireOptions struct {
	Name, Value string
	// TTL is the time from the last keep-alive until ownership expires. RequestTimeout limits each
	// request.
	TTL, RequestTimeout time.Duration
	// Wait limits the time spent waiting. Zero means no limit.
	Wait time.Duration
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
	if w.Wait > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeoutCause(ctx, w.Wait,
			fmt.Errorf("%w after %v", errLockHeld, w.Wait))
		defer stop()
	}
	var before *mvccpb.KeyValue
	t, err := s.Queue(ctx, w.Name, []byte(w.Value))
	if err == nil {
		err = t.Wait(ctx, func(kv *mvccpb.KeyValue) {
			before = kv
			w.reportBlocker(kv)
		})
	}
	if errors.Is(err, errLockHeld) && before != nil {
		err = fmt.Errorf("%w: %s", err, w.blocker(before))
	}
	return s, t, err
}

// reportBlocker prints a notice if the key ahead in the queue is not an ordinary holder of this
// lock.
func (w *acquireOptions) reportBlocker(before *mvccpb.KeyValue) {
	if w.ErrOut != nil && (before.Lease == 0 || w.nestedName(before) != "") {
		fmt.Fprintln(w.ErrOut, "kvorum: waiting: "+w.blocker(before))
	}
}

// nestedName returns the name of the lock or election to which the key belongs, if that name is
// nested under w.Name. Otherwise it returns "". A client waits for all keys under its name,
// including those of nested names.
func (w *acquireOptions) nestedName(before *mvccpb.KeyValue) string {
	key := string(before.Key)
	if last := strings.LastIndexByte(key, '/'); last > len(w.Name) {
		return key[:last]
	}
	return ""
}

// blocker describes the key that is being waited for. The keys of locks and election candidates
// always have a lease.
func (w *acquireOptions) blocker(before *mvccpb.KeyValue) string {
	key := terminal.Quote(before.Key)
	if before.Lease == 0 {
		return fmt.Sprintf("blocked by the key %s, which has no lease, so it is not a lock and "+
			"never expires; use another NAME, or delete the key if it is not needed", key)
	}
	if name := w.nestedName(before); name != "" {
		return fmt.Sprintf("blocked by the holder of %s, which is nested under %s/: use names "+
			"that are not nested in each other", terminal.Quote([]byte(name)),
			terminal.Quote([]byte(w.Name)))
	}
	return "the holder's key is " + key
}
