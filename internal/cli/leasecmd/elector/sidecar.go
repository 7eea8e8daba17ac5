package elector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Streams are the standard streams of the sidecar's program. The sidecar logs to Err.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Run runs an Elector as a sidecar, with an optional HTTP server and an optional leader-only
// program. It returns when ctx is canceled, or with the program's error when the program exits.
func (f *Flags) Run(ctx context.Context, backend Backend, command []string, std Streams) error {
	cfg := Config{
		Candidate: Candidate{ID: f.ID, Priority: f.Priority}, Backend: backend,
		Health: healthCheck(f.Health, f.HealthEvery), HealthEvery: f.HealthEvery,
		HealthFailures: f.HealthFailures, Log: slog.New(slog.NewTextHandler(std.Err, nil)),
	}
	if len(command) > 0 {
		// Check now, because this instance may not become the leader for a long time.
		if _, err := exec.LookPath(command[0]); err != nil {
			return usage.Errorf("cannot find the program to run as leader: %w", err)
		}
		cfg.Task = f.runProgram(command, std)
	}
	e := New(cfg)
	if f.HTTP != "" {
		server, err := serve(f.HTTP, e.Handler())
		if err != nil {
			return usage.Errorf("--http: %w: specify another address, or stop the process that "+
				"listens on it", err)
		}
		defer server.Close()
	}
	return e.Run(ctx)
}

// serve serves handler on address until the returned server is closed.
func serve(address string, handler http.Handler) (*http.Server, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	server := &http.Server{
		Handler: netutil.GuardOrigin(handler), ReadHeaderTimeout: 10 * time.Second,
	}
	go func() { _ = server.Serve(listener) }() // returns on Close
	return server, nil
}

// killBefore is how long before the leadership expires a program is killed if it has not exited
// after being signaled.
const killBefore = 200 * time.Millisecond

// runProgram returns a Config.Task that runs a program while this instance is the leader.
func (f *Flags) runProgram(command []string, std Streams) func(context.Context, Term) error {
	return func(ctx context.Context, t Term) error {
		run := exec.Command(command[0], command[1:]...) //nolint:gosec // the user supplies the command
		run.Stdin, run.Stdout, run.Stderr = std.In, std.Out, std.Err
		run.Env = append(os.Environ(), "KVORUM_ELECTOR_NAME="+t.Name,
			fmt.Sprintf("KVORUM_ELECTOR_TOKEN=%d", t.Token))
		err := procgroup.Run(ctx, run, procgroup.Limits{
			Guard: f.TTL / 4,
			Renew: func() bool { return time.Now().Before(t.Until()) },
			End:   func() time.Duration { return time.Until(t.Until()) - killBefore },
		})
		if err == nil || errors.As(err, new(procgroup.ExitError)) {
			return err
		}
		return fmt.Errorf("%s: %w", command[0], err)
	}
}
