package procgroup

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"time"
)

// repeatSignalDelay is the time after the first signal during which further signals are treated as
// duplicates. timeout(1) sends its signal to both the process and its group.
const repeatSignalDelay = time.Second

// SignalContext returns a context that is canceled by the first of these signals, so that locks can
// be released. Another signal, after repeatSignalDelay, terminates the process immediately.
func SignalContext(signals ...os.Signal) context.Context {
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	context.AfterFunc(ctx, func() { time.AfterFunc(repeatSignalDelay, stop) })
	return ctx
}

// Interruptible returns the result of read, or an error as soon as ctx is done. In that case read
// keeps running until the process exits, so it must not change anything.
func Interruptible[T any](ctx context.Context, read func() (T, error)) (T, error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		var none T
		return none, errors.New("interrupted before all data was read")
	}
}
