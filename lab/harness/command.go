package harness

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// Output is what a command has printed.
type Output struct{ Stdout, Stderr string }

// Run runs a command. The error wraps *exec.ExitError, and has the command line and the output.
func Run(cmd *exec.Cmd) (Output, error) {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, &stdout, &stderr)
	}
	return Output{stdout.String(), stderr.String()}, err
}

// Command prepares a command that runs in Dir, and does not outlive ctx or the test process.
func (c *Cluster) Command(ctx context.Context, line ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Dir, cmd.SysProcAttr = c.Dir, procs.WithParent()
	cmd.Env = append(cmd.Environ(), c.Env...)
	return cmd
}

// Run runs a command line within the timeout of Poll.
func (c *Cluster) Run(line ...string) (Output, error) {
	ctx, cancel := within(c.Ctx, c.Poll.Timeout)
	defer cancel()
	return Run(c.Command(ctx, line...))
}

// Kvorum runs a client command of kvorum against all members.
func (c *Cluster) Kvorum(args ...string) (Output, error) {
	program := []string{Program(c.T, "kvorum")}
	return c.Run(slices.Concat(program, args, c.ClientFlags(c.Endpoints()...))...)
}

// ClientFlags returns the flags with which kvorum and etcdctl connect to the endpoints.
func (c *Cluster) ClientFlags(endpoints ...string) []string {
	flags := []string{"--endpoints=" + strings.Join(endpoints, ",")}
	if c.Security != Plaintext {
		flags = append(flags, "--cacert="+c.CA.File)
	}
	if c.Security == MutualTLS {
		flags = append(flags, "--cert="+c.Certificate.Cert, "--key="+c.Certificate.Key)
	}
	if c.User != "" {
		flags = append(flags, "--user="+c.User+":"+c.Password)
	}
	return flags
}
