package daemon

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// NotifyTerminalClosed is like [NotifyHangup], for a command that writes a log file. Log rotation
// sends SIGHUP to such a command, so SIGHUP cancels the context only if the controlling terminal is
// gone.
func NotifyTerminalClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	return notifyTerminalClosed(ctx, syscall.SIGHUP, syscall.SIGQUIT)
}

func notifyTerminalClosed(
	ctx context.Context, handled ...os.Signal,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	signals := make(chan os.Signal, 2)
	for _, s := range handled {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	hadTerminal := hasTerminal()
	go func() {
		for {
			select {
			case s := <-signals:
				if s == syscall.SIGQUIT || hadTerminal && !hasTerminal() {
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
