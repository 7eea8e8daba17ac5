package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// outsideTimeout bounds the search by kvorum hammer or kvorum-lab sim.
const outsideTimeout = 3 * time.Minute

// finding matches their report of a violated guarantee or a failing seed.
var finding = regexp.MustCompile(`(?m)^VIOLATION ([a-z ]+):|^FAILED (seed \d+)`)

// tryOutside builds kvorum with the mutant and runs its own checker. It returns the finding, or ""
// if there is none, and the time taken, excluding the build.
func (m mutant) tryOutside(dir string) (found string, took time.Duration, err error) {
	scratch, err := os.MkdirTemp("", "mutant")
	if err != nil {
		return "", 0, err
	}
	defer os.RemoveAll(scratch)
	program := filepath.Join(scratch, "kvorum")
	if err := m.build(dir, program); err != nil {
		return "", 0, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), outsideTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, strings.Fields(m.outside)...)
	cmd.Dir = scratch
	// hammer keeps the members' data in TMPDIR, and cleans up when it is interrupted.
	cmd.Env = append(os.Environ(), "TMPDIR="+scratch)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	began := time.Now()
	output, err := cmd.CombinedOutput()
	took = time.Since(began)
	if match := finding.FindSubmatch(output); match != nil && err != nil {
		return string(match[1]) + string(match[2]), took, nil
	}
	if err != nil && ctx.Err() == nil {
		return "", took, fmt.Errorf("kvorum %s: %w: %s", m.outside, err, output)
	}
	return "", took, nil
}
