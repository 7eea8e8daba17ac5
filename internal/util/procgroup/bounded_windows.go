package procgroup

import (
	"context"
	"os/exec"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// RunBounded runs a short, non-interactive command such as a health check. The command
// and every process in its job object are killed when the command exits, when ctx is
// canceled, and when this process dies.
func RunBounded(ctx context.Context, cmd *exec.Cmd) error {
	cmd.WaitDelay = time.Second
	g, err := start(cmd, Limits{})
	if err != nil {
		return err
	}
	defer g.close()
	defer g.terminate(0)
	if !wait.On(ctx, g.ended) {
		return context.Cause(ctx)
	}
	return g.err
}
