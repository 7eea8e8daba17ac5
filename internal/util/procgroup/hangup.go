package procgroup

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// NotifyHangup returns a copy of ctx that is also canceled by SIGHUP (the terminal was closed) and
// SIGQUIT (Ctrl-\), so that the caller can release locks and other resources. Signals that are
// ignored, as under nohup, remain ignored. It includes [CatchBrokenPipe].
func NotifyHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	restore := CatchBrokenPipe()
	ctx, cancel := notifyHangup(ctx)
	return ctx, func() {
		cancel()
		restore()
	}
}

// CatchBrokenPipe makes a write to a closed standard output, as after "| head", return an error.
// SIGPIPE would otherwise kill the process before it has released its resources.
func CatchBrokenPipe() (restore func()) {
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGPIPE)
	return func() { signal.Stop(caught) }
}

func notifyHangup(ctx context.Context) (context.Context, context.CancelFunc) {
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

// NotifyTerminalClosed is like [NotifyHangup], for a command that writes a log file. Log rotation
// sends SIGHUP to such a command, so SIGHUP cancels the context only if the controlling terminal is
// gone. The signals in also always cancel it.
func NotifyTerminalClosed(
	ctx context.Context, also ...os.Signal,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	signals := make(chan os.Signal, 2)
	for _, s := range append([]os.Signal{syscall.SIGHUP}, also...) {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	hadTerminal := hasTerminal()
	go func() {
		for {
			select {
			case s := <-signals:
				if s != syscall.SIGHUP || (hadTerminal && !hasTerminal()) {
					cancel()
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() { cancel(); signal.Stop(signals) }
}

func hasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	return err == nil && tty.Close() == nil
}
