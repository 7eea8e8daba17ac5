package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// shutdownTimeout limits the graceful shutdown of a member.
const shutdownTimeout = 1400 * time.Millisecond

// openCancelTimeout limits the shutdown of a member that is still starting. Such a member has no
// leadership to transfer, and may be busy loading its history.
const openCancelTimeout = 500 * time.Millisecond

// Streams are the standard input, output and error of the process.
type Streams struct {
	In          io.Reader
	Out, ErrOut io.Writer
}

// Run runs a member until ctx is canceled or the member stops. flags supplies the process-level
// settings, such as logging.
func Run(ctx context.Context, flags *config.Config, cfg *node.Config, std Streams) error {
	secret.HideArguments(os.Args) // /debug/vars and pprof show them without authentication
	// Log rotation and certificate renewal send SIGHUP, often to all members at the same time.
	ctx, stopSignals := procgroup.NotifyTerminalClosed(ctx)
	defer stopSignals()
	if cfg.Entry.HadData { // etcd's data is converted before the audit log is opened
		if err := checkAuditLog(cfg); err != nil {
			return err
		}
	}
	logger, closeLogs, err := openLogs(flags, std)
	if err != nil {
		return err
	}
	defer closeLogs()
	logger = logqueue.Wrap(logger)
	defer logqueue.Flush(logger)
	for _, n := range flags.Notices {
		n.Log(logger)
	}
	logger.Info("starting a member",
		append([]any{
			"version", buildinfo.Version, "etcd-version", local.APIVersion, "go-version",
			runtime.Version(),
		}, config.Describe(flags, cfg)...)...)
	cfg.Server.Logger, cfg.StopMax = logger, shutdownTimeout
	cfg.Setup, cfg.Reload = flags.Setup(cfg), reloader(flags)
	cfg.UnappliedSecurity = flags.UnappliedSecurity
	if cfg.HTTP.Pprof {
		cfg.HTTP.Profiler = newProfiler()
	}
	if a := cfg.Server.Audit; a != nil && config.IsStdout(a.Path) { // never rotate /dev/stdout
		a.Stream = std.Out
		// A closed pipe must be a failure of the audit log, not a signal that kills the member.
		signal.Ignore(syscall.SIGPIPE)
	}
	var restarting sync.Mutex
	cfg.Server.Store.Fatal = func(err error) {
		// The disk has failed, and the caller may hold locks that will never be released, so a
		// graceful shutdown is not possible.
		if cfg.Server.Autopilot {
			restartForRepair(err, &restarting, logger)
		}
		logger.Error(diskFailureMessage(err), "error", err)
		logqueue.Flush(logger)
		time.AfterFunc(time.Second, func() { os.Exit(1) }) // standard error may be blocked
		fmt.Fprintf(std.ErrOut, "kvorum: %v\n", err)
		os.Exit(1)
	}
	if flags.Bool("stop-with-stdin") {
		var stop context.CancelFunc
		ctx, stop = context.WithCancel(ctx)
		defer stop()
		go runStopWithStdin(std.In, stop)
	}
	opened := make(chan *node.Node, 1)
	defer manageMemory(flags, cfg, opened)()
	return explainSandbox(runMembers(ctx, *cfg, opened))
}

func diskFailureMessage(err error) string {
	if diskerr.IsFull(err) {
		return "the disk is full; exiting (free up or add disk space, then restart this member)"
	}
	return "disk failure; exiting (check the disk, then restart or replace this member)"
}

// openMember opens a member. If ctx is canceled and the member does not stop within
// openCancelTimeout, openMember abandons it so that the process can exit. The data directory is
// then in the same state as after a crash.
func openMember(ctx context.Context, cfg node.Config, last lifecycle.Failure) (*node.Node, error) {
	type outcome struct {
		member *node.Node
		err    error
	}
	opened := make(chan outcome, 1)
	go func() {
		n, err := node.Reopen(ctx, cfg, last)
		opened <- outcome{n, err}
	}()
	var timeout <-chan time.Time
	end := ctx.Done()
	for {
		select {
		case o := <-opened:
			return o.member, o.err
		case <-end:
			end, timeout = nil, time.After(openCancelTimeout)
		case <-timeout:
			return nil, ctx.Err()
		}
	}
}

// serveUntilDone waits until ctx is canceled or the member stops, and closes the member. It returns
// the cause of an unexpected stop.
func serveUntilDone(ctx context.Context, n *node.Node, log *slog.Logger) error {
	select {
	case <-n.Ready():
		notifyReady(log)
	case <-ctx.Done():
	case <-n.Done():
	}
	wait.On(ctx, n.Done())
	err := n.Close()
	if errors.Is(err, member.ErrRemoved) { // the signal to stop closely followed the removal
		return nil
	}
	// removal is intentional, not a failure
	if why := n.Err(); !errors.Is(why, member.ErrRemoved) {
		return errors.Join(why, err)
	}
	return err
}

// runStopWithStdin calls stop when stdin reaches EOF. Otherwise it blocks until the process exits.
func runStopWithStdin(stdin io.Reader, stop context.CancelFunc) {
	_, _ = io.Copy(io.Discard, stdin)
	stop()
}
