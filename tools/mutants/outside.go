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

// outsideMax is how long kvorum hammer or kvorum sim may look for a mistake.
const outsideMax = 3 * time.Minute

// finding is what the two say of one: the promise that was broken, or the seed.
var finding = regexp.MustCompile(`(?m)^BROKEN ([a-z ]+):|^FAILED (seed \d+)`)

// tryOutside builds kvorum with the mistake, and has it look for that itself. It returns
// what was found, "" for nothing, and how long that took without the build.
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
	ctx, cancel := context.WithTimeout(context.Background(), outsideMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, strings.Fields(m.outside)...)
	cmd.Dir = scratch
	// hammer keeps what the members had, and tidies up when it is interrupted.
	cmd.Env = append(os.Environ(), "TMPDIR="+scratch)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	began := time.Now()
	output, err := cmd.CombinedOutput()
	took = time.Since(began)
	if said := finding.FindSubmatch(output); said != nil && err != nil {
		return string(said[1]) + string(said[2]), took, nil
	}
	if err != nil && ctx.Err() == nil {
		return "", took, fmt.Errorf("kvorum %s: %w: %s", m.outside, err, output)
	}
	return "", took, nil
}
