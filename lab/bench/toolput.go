package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

const toolPutTitle = "etcd's `benchmark put`, 1000 clients"

// toolPutFactor multiplies the number of runs, because the README quotes their range.
const toolPutFactor = 3

// The lines of the tool's report that have the throughput and the p99.
var (
	toolRate = regexp.MustCompile(`Requests/sec:\s+([\d.]+)`)
	toolP99  = regexp.MustCompile(`\s99% in ([\d.]+) secs`)
)

// measureToolPut runs etcd's own benchmark tool, so that a user can repeat the result.
func measureToolPut(ctx context.Context, s *session) error {
	s.progress.step("building etcd's benchmark tool")
	tool, err := s.tools.builder.Build(ctx, "lab/harness/programs/etcd", "etcd-benchmark",
		"go.etcd.io/etcd/v3/tools/benchmark")
	if err != nil {
		return err
	}
	total := s.scaled(keySpace)
	beds, err := s.startAll(ctx, s.subjects, conditions{})
	if err != nil {
		return err
	}
	defer beds.stop()
	for name, b := range beds {
		if _, err := b.runToolPut(ctx, tool, total/4); err != nil {
			return fmt.Errorf("%s: warm-up: %w", name, err)
		}
	}
	return s.compareRuns(ctx, s.subjects, toolPutFactor*s.runs, []line{
		{Condition: toolPutTitle, Metric: rateMetric, Format: "%.0f", AtLeast: 2},
		{Condition: toolPutTitle, Metric: p99Metric, Format: "%.0f"},
	}, func(sub subject) ([]float64, error) {
		report, err := beds[sub.name].runToolPut(ctx, tool, total)
		return []float64{report.perSecond, report.p99Millis}, err
	})
}

// toolReport is the result of one run of etcd's benchmark tool.
type toolReport struct{ perSecond, p99Millis float64 }

// runToolPut returns when the members are idle again. Without --key-space-size, the tool would
// write a single key.
func (b *testbed) runToolPut(ctx context.Context, tool string, total int) (toolReport, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, tool, "put", "--endpoints="+strings.Join(b.Addresses(), ","),
		fmt.Sprint("--conns=", manyConns), fmt.Sprint("--clients=", manyClients),
		fmt.Sprint("--key-size=", keySize), fmt.Sprint("--val-size=", valueSize),
		"--sequential-keys", fmt.Sprint("--key-space-size=", keySpace),
		fmt.Sprint("--total=", total))
	cmd.SysProcAttr = procs.WithParent()
	text, err := cmd.CombinedOutput()
	if err != nil {
		return toolReport{}, fmt.Errorf("etcd's benchmark tool failed: %w\n%s", err, text)
	}
	report, err := parseToolReport(string(text))
	return report, errors.Join(err, b.awaitIdle(ctx))
}

// parseToolReport rejects a report with failed requests, for which the tool itself succeeds.
func parseToolReport(text string) (toolReport, error) {
	if _, failures, found := strings.Cut(text, "Error distribution:"); found {
		return toolReport{}, fmt.Errorf("%w: %s", errFailedRequests, strings.TrimSpace(failures))
	}
	rate := toolRate.FindStringSubmatch(text)
	p99 := toolP99.FindStringSubmatch(text)
	if rate == nil || p99 == nil {
		return toolReport{}, fmt.Errorf("the report has no throughput or p99:\n%s", text)
	}
	perSecond, rateErr := strconv.ParseFloat(rate[1], 64)
	seconds, p99Err := strconv.ParseFloat(p99[1], 64)
	return toolReport{perSecond, seconds * 1e3}, errors.Join(rateErr, p99Err)
}
