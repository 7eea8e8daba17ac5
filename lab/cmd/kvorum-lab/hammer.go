package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/hammer/runner"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/lab/faults"
)

func newHammerCommand() *cobra.Command {
	f, lab := &runner.Flags{}, &hammerLab{}
	cmd := &cobra.Command{
		Use:   "hammer",
		Short: "Load-test a temporary cluster under process, network and disk faults",
		Long: `Start a temporary cluster of Kvorum or etcd, and run "kvorum hammer" against it.

Network and disk faults require Linux and root. Faults that this machine does not support are
skipped. After an error, the members' data and logs are kept.

See docs/reference/hammer.md for the workloads, checks and faults.`,
		Example: `  kvorum-lab hammer --faults --verify --duration 1m --report report.html
  kvorum-lab hammer --server ./etcd --member-flags=--unsafe-no-fsync --faults outage --verify`,
		Annotations: cmdutil.Traits(cmdutil.StopsItself),
		Args:        cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if left := f.Arguments(args); len(left) > 0 {
				return usage.Errorf("unexpected argument %q", left[0])
			}
			ctx, stop := procgroup.NotifyHangup(cmd.Context())
			defer stop()
			return f.Run(ctx, buildinfo.Read().String(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f.AddForLab(cmd, lab)
	cmd.Flags().StringVar(&lab.server, "server", "",
		"kvorum or etcd binary to run (default: kvorum beside this program, or on the PATH)")
	cmd.Flags().IntVar(&lab.members, "members", 3, "number of members")
	cmd.Flags().StringVar(&lab.memberFlags, "member-flags", "",
		`space-separated flags for the members, such as --member-flags="--snapshot-count=1000"`)
	return cmd
}

// hammerLab implements runner.Lab with the flags that describe the cluster.
type hammerLab struct {
	server, memberFlags string
	members             int
}

// Faults implements runner.Lab.
func (*hammerLab) Faults() []runner.FaultKind { return faults.Kinds }

// Start implements runner.Lab.
func (h *hammerLab) Start(
	ctx context.Context, seed uint64, plan runner.Plan, errOut io.Writer,
) (runner.LabCluster, error) {
	if h.members < 1 || h.members > faults.MaxSize {
		return nil, usage.Errorf("--members %d: expected 1 to %d", h.members, faults.MaxSize)
	}
	if h.server == "" {
		h.server = defaultServer()
	}
	program, err := programOf(ctx, h.server)
	if err != nil {
		return nil, err
	}
	removed, err := faults.RemoveStale()
	for _, dir := range removed {
		fmt.Fprintf(errOut, "removed %s, which was left behind by a killed run\n", dir)
	}
	if err != nil {
		fmt.Fprintf(errOut, "failed to clean up after a killed run: %v\n", err)
	}
	l, err := faults.Start(ctx, faults.Config{
		Program: program, Flags: strings.Fields(h.memberFlags),
		Size: h.members, Seed: seed, Power: plan.Uses("power"),
	})
	if err != nil {
		return nil, err
	}
	return hammerCluster{l, strings.TrimSpace(h.server + " " + h.memberFlags)}, nil
}

// hammerCluster implements runner.LabCluster.
type hammerCluster struct {
	*faults.Lab
	command string
}

// String implements runner.LabCluster.
func (c hammerCluster) String() string { return c.command }

// Stop implements runner.LabCluster.
func (c hammerCluster) Stop(keep bool, errOut io.Writer) error {
	if !keep {
		return c.Close()
	}
	err := c.Keep()
	fmt.Fprintf(errOut, "The members' data and logs are in %s\n", c.Dir())
	return err
}

// defaultServer prefers the kvorum beside this program, which is usually from the same source.
func defaultServer() string {
	if own, err := os.Executable(); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(own), "kvorum")); err == nil {
			return path
		}
	}
	return "kvorum"
}

// versionTimeout limits the --version call that identifies the executable.
const versionTimeout = 10 * time.Second

// programOf returns the command that starts a member, for an executable of kvorum or etcd.
func programOf(ctx context.Context, program string) ([]string, error) {
	path, err := exec.LookPath(program)
	if err == nil {
		path, err = filepath.Abs(path) // members run in their own working directories
	}
	if err != nil {
		return nil, usage.Errorf("no server to run: %v; pass the path of a kvorum or "+
			"etcd binary, such as --server bin/kvorum", err)
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	var out bytes.Buffer
	cmd := exec.Command(path, "--version")
	cmd.Stdout = &out
	err = procgroup.RunBounded(ctx, cmd)
	switch {
	case strings.HasPrefix(out.String(), "etcd Version"):
		return []string{path}, nil
	case strings.HasPrefix(out.String(), "kvorum "):
		return []string{path, "serve"}, nil
	}
	output, _, _ := strings.Cut(strings.TrimSpace(out.String()), "\n")
	if err != nil {
		output = fmt.Sprintf("%s (%v)", output, err)
	}
	return nil, usage.Errorf("--server: %s is neither etcd nor kvorum: `%s --version` "+
		"printed %q", program, program, strings.TrimSpace(output))
}
