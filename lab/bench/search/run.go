package search

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

// MaxTimeRatio and MaxMemoryRatio are the targets, relative to etcd.
const MaxTimeRatio, MaxMemoryRatio = 1.2, 1.25

// The rows of resident memory: after the population, and the peak during all operations.
const populatedRow, peakRow = "memory", "peak-memory"

// IsMemory reports whether a row is measured in MiB. All others are measured in milliseconds.
func IsMemory(row string) bool { return row == populatedRow || row == peakRow }

// An operation that misses the target gets suspectFactor times the budget, and at least as many
// rounds, so that noise produces few suspects.
const suspectFactor = 3

// Config describes a run.
type Config struct {
	// Systems holds Kvorum and then etcd.
	Systems [2]harness.Config
	Shape   Shape
	// Rows selects the operations that follow the population. If it is empty, all of them run.
	Rows []string
	// Budget is the time for which each step is repeated, on both members together.
	Budget time.Duration
	// First is the index of the system that starts each operation.
	First int
	// Dir receives the members' data, and is removed afterward.
	Dir string
	// Logf reports the operations that take long.
	Logf func(format string, args ...any)
}

// Results holds the values of each row, in the order of Config.Systems. A time is the median of
// the rounds.
type Results map[string][2]float64

// Run measures both systems. It stops at the first failed request or differing response, and then
// returns the earlier results with the error.
func Run(ctx context.Context, c Config) (Results, error) {
	defer os.RemoveAll(c.Dir)
	var members [2]*member
	for i, system := range c.Systems {
		m, err := startMember(ctx, system, fmt.Sprintf("%s/%d", c.Dir, i), c.Shape)
		if err != nil {
			return nil, err
		}
		defer m.stop()
		members[i] = m
	}
	results, all := Results{}, len(c.Rows) == 0 || slices.Contains(c.Rows, peakRow)
	for _, o := range c.Shape.mustOperations() {
		if !all && o.section != populateSection && !o.hasAny(c.Rows) {
			continue
		}
		began := time.Now()
		err := c.measure(o, members, results)
		if took := time.Since(began); took > time.Second {
			c.Logf("  %s took %.1f s", o.steps[0], took.Seconds())
		}
		ours, err1 := members[0].process.Usage()
		theirs, err2 := members[1].process.Usage()
		if err := errors.Join(err, err1, err2); err != nil {
			return results, err
		}
		if o.section == populateSection {
			results[populatedRow] = [2]float64{mib(ours.ResidentBytes), mib(theirs.ResidentBytes)}
		}
		peak := results[peakRow] // A restart resets the kernel's record.
		results[peakRow] = [2]float64{
			max(peak[0], mib(ours.PeakBytes)), max(peak[1], mib(theirs.PeakBytes)),
		}
	}
	return results, nil
}

// measure runs an operation on both members in turn, until its budget is used up.
func (c Config) measure(o operation, members [2]*member, results Results) error {
	times := make([][2][]float64, len(o.steps)) // sorted
	for round, began := 0, time.Now(); ; round++ {
		var outcomes [2][]outcome
		o := operation{o.section, slices.Clone(o.steps)} // without encoded requests
		for turn := range members {
			i := (turn + round + c.First) % len(members)
			var err error
			if outcomes[i], err = members[i].run(o, round); err != nil {
				return fmt.Errorf("%s: %w", [2]string{"Kvorum", "etcd"}[i], err)
			}
		}
		factor := 1
		for n, s := range o.steps {
			if err := outcomes[0][n].digest.compare(outcomes[1][n].digest); err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
			if s.row == untimed {
				continue
			}
			var medians [2]float64
			for i, sorted := range times[n] {
				took := outcomes[i][n].took.Seconds() * 1000
				at, _ := slices.BinarySearch(sorted, took)
				times[n][i] = slices.Insert(sorted, at, took)
				medians[i] = (times[n][i][round/2] + times[n][i][(round+1)/2]) / 2
			}
			if results[s.row] = medians; medians[0] > MaxTimeRatio*medians[1] {
				factor = suspectFactor
			}
		}
		budget := c.Budget * time.Duration(factor*len(o.steps))
		if o.section != repeatSection || round+1 >= factor && time.Since(began) >= budget {
			return nil
		}
	}
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }
