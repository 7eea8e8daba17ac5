package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/faultlab"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	child "github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// labCluster adapts the --lab cluster to FaultTarget.
type labCluster struct {
	*faultlab.Lab
	leads func(ctx context.Context, endpoint string) bool
}

// Endpoints returns http:// URLs, because the members do not use TLS and any certificates in the
// environment are meant for another cluster.
func (c labCluster) Endpoints() []string {
	all := c.Lab.Endpoints()
	for i := range all {
		all[i] = "http://" + all[i]
	}
	return all
}

// Leader implements FaultTarget.
func (c labCluster) Leader(ctx context.Context) string {
	names, _ := c.Members() // never fails
	for i, e := range c.Endpoints() {
		if c.leads(ctx, e) {
			return names[i]
		}
	}
	return ""
}

// Names maps each endpoint to its member's name.
func (c labCluster) Names([]string) map[string]string {
	names, _ := c.Members() // never fails
	at := map[string]string{}
	for i, e := range c.Endpoints() {
		at[e] = names[i]
	}
	return at
}

// startLab starts the --lab cluster. It returns nil if the flag is not set.
func (f *Flags) startLab(ctx context.Context, seed uint64, plan Plan, errOut io.Writer) (
	*faultlab.Lab, error,
) {
	changed := f.cmd.Flags().Changed
	switch {
	case f.faults.lab == "" && (changed("lab-size") || changed("lab-flags")):
		return nil, usage.Errorf("--lab-size and --lab-flags require --lab")
	case f.faults.lab == "":
		return nil, nil
	case changed("endpoints"):
		return nil, usage.Errorf("--lab starts its own cluster and cannot be combined with " +
			"--endpoints")
	case f.faults.labSize < 1 || f.faults.labSize > faultlab.MaxSize:
		return nil, usage.Errorf("--lab-size %d: expected 1 to %d", f.faults.labSize,
			faultlab.MaxSize)
	}
	system, err := systemOf(ctx, f.faults.lab)
	if err != nil {
		return nil, err
	}
	system.Extra = strings.Fields(f.faults.labFlags)
	removed, err := faultlab.RemoveStale()
	for _, dir := range removed {
		fmt.Fprintf(errOut, "removed %s, which was left behind by a killed run\n", dir)
	}
	if err != nil {
		fmt.Fprintf(errOut, "failed to clean up after a killed run: %v\n", err)
	}
	return faultlab.Start(ctx, faultlab.Config{
		System: system, Size: f.faults.labSize, Seed: seed, Power: plan.Uses("power"),
	})
}

// versionTimeout limits the --version call that identifies the executable.
const versionTimeout = 10 * time.Second

// systemOf determines whether an executable is kvorum or etcd.
func systemOf(ctx context.Context, program string) (procs.System, error) {
	if program == ownProgram {
		own, err := os.Executable()
		return procs.Kvorum(own), err
	}
	path, err := exec.LookPath(program)
	if err == nil {
		path, err = filepath.Abs(path) // members run in their own working directories
	}
	if err != nil {
		return procs.System{}, usage.Errorf("--lab: %v: specify the path of a kvorum or etcd "+
			"binary, such as --lab=./etcd, or use --lab without a value for this binary", err)
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	var out bytes.Buffer
	cmd := exec.Command(path, "--version")
	cmd.Stdout = &out
	err = child.RunBounded(ctx, cmd)
	text := out.Bytes()
	switch {
	case strings.HasPrefix(string(text), "etcd Version"):
		return procs.Etcd(path), nil
	case strings.HasPrefix(string(text), "kvorum "):
		return procs.Kvorum(path), nil
	}
	output, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	if err != nil {
		output = fmt.Sprintf("%s (%v)", output, err)
	}
	return procs.System{}, usage.Errorf("--lab: %s is neither etcd nor kvorum: `%s --version` "+
		"printed %q", program, program, strings.TrimSpace(output))
}

// stopLab stops the --lab cluster. If keep is set, its data and logs are preserved.
func stopLab(l *faultlab.Lab, keep bool, errOut io.Writer) error {
	if l == nil {
		return nil
	}
	if !keep {
		return l.Close()
	}
	err := l.Keep()
	fmt.Fprintf(errOut, "The members' data and logs are in %s\n", l.Dir())
	return err
}

// errInterrupted is returned if the benchmark was interrupted.
var errInterrupted = errors.New("interrupted: the results cover only part of the run")
