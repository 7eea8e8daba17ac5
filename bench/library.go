package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
)

// libraryLine matches the output of BenchmarkCommands in package replica.
var libraryLine = regexp.MustCompile(`BenchmarkCommands/(\w+)\S*\s.*?([0-9.e+]+) commands/s`)

// measureLibrary runs the benchmark of package replica: three members in one process.
func measureLibrary(ctx context.Context, s *session) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	binary := filepath.Join(s.tools.builder.Out, "replica.test")
	s.progress.step("building the benchmark of package replica")
	build := exec.CommandContext(ctx, "go", "test", "-c", "-o", binary, "./replica")
	build.Dir, build.Env = s.repo, append(os.Environ(), "GOWORK=off")
	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("failed to build the benchmark: %w\n%s", err, text)
	}
	length := "5s"
	if s.quick {
		length = "1s"
	}
	cmd := exec.CommandContext(ctx, binary, "-test.run=^$", "-test.bench=^BenchmarkCommands$",
		"-test.benchtime="+length, "-test.count="+strconv.Itoa(s.runs))
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "TMPDIR="+s.dir)
	cmd.SysProcAttr = dieWithParent()
	text, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", errors.Join(err, ctx.Err()), text)
	}
	lines, err := parseLibrary(string(text))
	if err != nil {
		return err
	}
	return s.record(lines...)
}

// parseLibrary parses the results for each state machine.
func parseLibrary(text string) (lines []line, err error) {
	rates := map[string][]float64{}
	for _, m := range libraryLine.FindAllStringSubmatch(text, -1) {
		rate, err := strconv.ParseFloat(m[2], 64)
		if err != nil {
			return nil, fmt.Errorf("failed to parse the output of the benchmark: %w", err)
		}
		rates[m[1]] = append(rates[m[1]], rate)
	}
	for _, m := range []struct {
		name    string
		minRate float64
	}{{"counter", 1_000_000}, {"store", 300_000}} {
		if len(rates[m.name]) == 0 {
			return nil, fmt.Errorf("the benchmark output has no result for %q:\n%s", m.name, text)
		}
		lines = append(lines, line{
			Condition: "Raft library with a " + m.name + ", 16-byte commands", Metric: rateMetric,
			Format: "%.0f", AtLeast: m.minRate, Absolute: true,
			Values: map[string][]float64{kvorumName: rates[m.name]},
		})
	}
	return lines, nil
}
