package daemon

import (
	"context"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
)

// AbortOnPanic makes a panic or an out-of-memory error terminate the process with SIGABRT. By
// default, Go exits with status 2, which is also the status of a usage error, after which a
// supervisor does not restart the member.
func AbortOnPanic() {
	if os.Getenv("GOTRACEBACK") == "" {
		debug.SetTraceback("crash")
	}
}

// NotifyHangup returns a copy of ctx that is also canceled by SIGHUP (the terminal was closed) and
// SIGQUIT (Ctrl-\), so that the caller can release locks and other resources. Signals that are
// ignored, as under nohup, remain ignored.
func NotifyHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	var signals []os.Signal
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) {
			signals = append(signals, s)
		}
	}
	if len(signals) == 0 { // an empty list would select all signals
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, signals...)
}
