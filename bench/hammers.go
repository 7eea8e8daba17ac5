package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// fixedRate is the request rate per second at which latencies are compared. At this rate, most
	// requests complete before the next is due. At higher rates, the tool competes with the members
	// for CPU, and latency reflects the tool's own cost.
	fixedRate = 200
	// A fixed-rate run is split into short pieces, and the tools alternate after each one, because
	// on a shared machine the latency drift within a minute exceeds the difference between the
	// tools. Medians and ranges cover all pieces.
	pieces, pieceSeconds = 8, 5
	// hammerKeyBytes is the length of hammer's keys, and hammerKeys their number. hammer uses new
	// keys in each run, whereas etcd's tool reuses them. With few keys, most puts of both tools are
	// updates.
	hammerKeyBytes, hammerKeys = 36, 100
	// unlimitedTotal is the number of requests in a run without a rate limit.
	unlimitedTotal = 40_000
)

// hammers lists the tools, which send the same requests to one cluster. etcd's tool runs twice to
// show the measurement noise.
var hammers = []string{etcdsTool, ownTool, etcdsToolAgain}

const etcdsTool, ownTool, etcdsToolAgain = "etcd's benchmark", "kvorum hammer", "benchmark again"

// toolSample is a tool's own report of a run. hammer measures latency from a request's scheduled
// time, allowing one millisecond of timer delay; etcd's tool measures from the send time.
type toolSample struct {
	sample
	// sentP50 and sentP99 are measured from the send time.
	sentP50, sentP99 time.Duration
}

// measureHammers runs etcd's benchmark tool and kvorum hammer alternately, first unthrottled and
// then at a fixed rate.
func measureHammers(ctx context.Context, s *session) (err error) {
	t := *s.tools // The other parts keep their load generator.
	if t.load, err = s.buildEtcdTool(ctx); err != nil {
		return err
	}
	for _, rate := range []int{0, s.hammerRate} {
		total, turns := unlimitedTotal, s.runs
		if rate > 0 {
			total, turns = rate*pieceSeconds, s.runs*pieces
		}
		if s.quick {
			total, turns = max(total/10, 1), s.runs
		}
		// Use a fresh cluster, so that compactions from one workload do not affect the next.
		f, err := startFleet(ctx, filepath.Join(s.partDir(), strconv.Itoa(rate)), members,
			[]subject{t.subject}, s.progress)
		if err != nil {
			return err
		}
		c := comparison{tools: &t, fleet: f, rate: rate, total: total}
		err = c.run(ctx, turns)
		if f.stop(); err != nil {
			return err
		}
		if err := s.record(c.lines()...); err != nil {
			return err
		}
	}
	return nil
}

// comparison holds the runs of all tools at one rate; 0 means unthrottled.
type comparison struct {
	tools       *tools
	fleet       *fleet
	rate, total int
	samples     map[string][]toolSample
}

func (c *comparison) run(ctx context.Context, turns int) error {
	c.samples = map[string][]toolSample{}
	for n := range 1 + turns { // the first is a warm-up
		for _, tool := range rotate(hammers, n) {
			what := fmt.Sprintf("%s, run %d of %d at rate %d", tool, n, turns, c.rate)
			var s toolSample
			quiet, err := c.fleet.whenQuiet(ctx, what, n > 0, func() (err error) {
				s, err = c.once(ctx, tool)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", what, err)
			}
			c.fleet.progress.step("%s: %.0f/s, p50 %v, p99 %v", what, s.Throughput, s.P50, s.P99)
			if n == 0 {
				continue
			}
			c.samples[tool] = append(c.samples[tool], s)
			if !quiet {
				c.fleet.progress.step("%s was disturbed by other activity", what)
			}
		}
	}
	return nil
}

func (c *comparison) once(ctx context.Context, tool string) (toolSample, error) {
	endpoints := c.fleet.clusters[c.tools.subject.name].Endpoints()
	l := puts(manyConns, manyConns, c.total, hammerKeyBytes, hammerKeys, valueSize)
	l.args = append(l.args, "--rate="+strconv.Itoa(c.rate))
	if tool == ownTool {
		return runHammer(ctx, c.tools.subject.system.Command[0], endpoints, l, c.rate)
	}
	s, _, err := l.tool(c.tools.load)(ctx, endpoints, l, nil)
	return toolSample{s, s.P50, s.P99}, err
}

// lines returns the results of etcd's tool, and those of the other runs relative to them.
func (c *comparison) lines() (lines []line) {
	title := fmt.Sprintf("load tools at %d puts/s", c.rate)
	add := func(metric, unit string, atLeast, atMost float64, value func(toolSample) float64) {
		of := func(suffix string, atLeast, atMost float64, values ...float64) line {
			return line{
				Condition: title, Metric: metric + suffix, Format: "%.2f", Absolute: true,
				AtLeast: atLeast, AtMost: atMost, Values: map[string][]float64{kvorumName: values},
			}
		}
		relative := func(tool string) float64 {
			return ratio(spreadOf(c.samples[tool], value), spreadOf(c.samples[etcdsTool], value))
		}
		lines = append(lines,
			of(", etcd's tool, "+unit, 0, 0, valuesOf(c.samples, value)[etcdsTool]...),
			of(", hammer relative to etcd's tool", atLeast, atMost, relative(ownTool)),
			of(", etcd's tool relative to itself", 0, 0, relative(etcdsToolAgain)))
	}
	if c.rate == 0 {
		title = "load tools, unthrottled"
		add("throughput", "/s", 1, 0, func(s toolSample) float64 { return s.Throughput })
		return lines
	}
	add("p50", "ms", 0.95, 1.05, func(s toolSample) float64 { return millis(s.P50) })
	add("p99", "ms", 0.85, 1.15, func(s toolSample) float64 { return millis(s.P99) })
	add("p50 from send time", "ms", 0, 0, func(s toolSample) float64 { return millis(s.sentP50) })
	add("p99 from send time", "ms", 0, 0, func(s toolSample) float64 { return millis(s.sentP99) })
	return lines
}

// runHammer runs a put workload with kvorum hammer.
func runHammer(
	ctx context.Context, kvorum string, endpoints []string, l load, rate int,
) (s toolSample, err error) {
	cmd := exec.CommandContext(ctx, kvorum, slices.Concat([]string{
		"hammer", "--endpoints=" + strings.Join(endpoints, ","),
		"--clients=" + strconv.Itoa(l.clients), "--connections=" + strconv.Itoa(l.conns),
		"--total=" + strconv.Itoa(l.total), "--rate=" + strconv.Itoa(rate),
	}, []string{
		"--mix=put", "--distribution=sequential", "--keys=" + strconv.Itoa(hammerKeys),
		"--value-size=" + strconv.Itoa(valueSize), "--warm-up=0", "--keep", "-o", "json",
	})...)
	cmd.SysProcAttr = dieWithParent()
	text, err := cmd.Output()
	if err != nil {
		return s, fmt.Errorf("%w: %s", errors.Join(err, ctx.Err()), text)
	}
	return parseHammer(text)
}

// parseHammer parses the JSON output of kvorum hammer.
func parseHammer(text []byte) (s toolSample, err error) {
	var res struct {
		Runs []struct {
			All struct {
				Refused, Unknown  int
				Rate              float64 `json:"throughput_per_second"`
				Latency, Answered struct {
					P50 time.Duration `json:"p50_ns"`
					P99 time.Duration `json:"p99_ns"`
				}
			}
		}
	}
	if err := json.Unmarshal(text, &res); err != nil {
		return s, fmt.Errorf("failed to parse the output of kvorum hammer: %w", err)
	}
	if len(res.Runs) != 1 {
		return s, fmt.Errorf("kvorum hammer reported %d runs, expected 1",
			len(res.Runs))
	}
	all := res.Runs[0].All
	if failed := all.Refused + all.Unknown; failed > 0 {
		return s, fmt.Errorf("%w: %d", errFailedRequests, failed)
	}
	return toolSample{
		sample{Throughput: all.Rate, P50: all.Latency.P50, P99: all.Latency.P99},
		all.Answered.P50, all.Answered.P99,
	}, nil
}
