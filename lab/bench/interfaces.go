package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/lab/bench/search"
)

const interfacesName = "interfaces"

// Targets. A bulk row among bulkKeys or more may take etcd's time, and any other row
// search.MaxTimeRatio of it. In a store of ten times the size, a bulk row may take maxBulkGrowth
// times as long, and any other row minGrowth times.
const (
	bulkKeys      = 100_000
	maxBulkGrowth = 10 * search.MaxTimeRatio
)

// A scenario is repeated --runs times, and for at least rowBudget per row. A row that misses its
// target adds suspectBudget, so that noise causes few misses.
const rowBudget, suspectBudget = 150 * time.Millisecond, 300 * time.Millisecond

// settleAfter is the duration of a step after which a member may have background work left.
const settleAfter = 200 * time.Millisecond

// defaultSizes has 100 MB of values at most, so that the part ends within twelve minutes.
const defaultSizes = "1000x100,100000x100,1000000x100,1000x100000,100000x1000"

// maxValueBytes fits into one argument of a command.
const maxValueBytes = 100_000

func parseSize(text string) (size smallKeys, err error) {
	_, err = fmt.Sscanf(text+"\n", "%dx%d\n", &size.count, &size.valueBytes)
	validCount := size.count > 0 && size.count <= manyKeys && size.count%manyKeysPerPrefix == 0
	if err != nil || !validCount || size.valueBytes < 1 || size.valueBytes > maxValueBytes {
		return size, fmt.Errorf("expected KEYSxBYTES such as 1000x100: whole thousands of keys up "+
			"to %d, and values of up to %d bytes", manyKeys, maxValueBytes)
	}
	return size, nil
}

// parseRow accepts a row of the search, or a pattern that matches rows of the interfaces.
func parseRow(name string) (string, error) {
	table := mustParseInterfaces(interfacesText)
	if table.selects([]string{name}, timedSections...) {
		return name, nil
	}
	if _, err := search.ParseRow(name); err != nil {
		return "", fmt.Errorf("%w and lab/bench/interfaces.txt", err)
	}
	return name, nil
}

// interfaceBench is one run of the part.
type interfaceBench struct {
	*session
	table    interfaceTable
	programs map[string]string // paths, by their names in the table
	// large is the size with the most keys, and small has a tenth of them.
	small, large smallKeys
	// smallTimes holds Kvorum's median of each row at the small size.
	smallTimes map[string]float64
	// shortRatios holds the ratio to etcdctl of each short command, at each size.
	shortRatios []rowRatio
}

type rowRatio struct {
	row   string
	ratio float64
}

// summarizeRatios returns the median and the maximum. There must be at least one ratio.
func summarizeRatios(all []rowRatio) string {
	slices.SortFunc(all, func(a, b rowRatio) int { return cmp.Compare(a.ratio, b.ratio) })
	n := len(all)
	return fmt.Sprintf("%d short commands, time relative to etcdctl: median %.2f, maximum %.2f "+
		"(%s)",
		n, (all[(n-1)/2].ratio+all[n/2].ratio)/2, all[n-1].ratio, all[n-1].row)
}

// measureInterfaces runs the rows of interfaces.txt. A failed scenario does not stop the others.
func measureInterfaces(ctx context.Context, s *session) (err error) {
	b := &interfaceBench{
		session: s, table: mustParseInterfaces(interfacesText), smallTimes: map[string]float64{},
	}
	if !b.table.selects(s.rows, timedSections...) {
		return errors.New("--rows selects no row of lab/bench/interfaces.txt")
	}
	if err := b.findPrograms(ctx); err != nil {
		return err
	}
	defer func() {
		if len(b.shortRatios) > 0 {
			b.progress.step("%s", summarizeRatios(b.shortRatios))
		}
	}()
	byCount := func(a, b smallKeys) int { return cmp.Compare(a.count, b.count) }
	b.large = slices.MaxFunc(s.sizes, byCount)
	b.small = smallKeys{b.large.count / 10, b.large.valueBytes}
	for _, size := range s.sizes {
		err = errors.Join(err, b.measureSection(ctx, storeSection, size))
	}
	fewKeys := smallKeys{manyKeysPerPrefix, manyKeysValueBytes}
	return errors.Join(err,
		b.measureSection(ctx, clusterSection, fewKeys),
		b.measureSection(ctx, authSection, fewKeys),
		b.measureSection(ctx, aloneSection, b.small),
		b.measureSection(ctx, aloneSection, b.large),
		ctx.Err())
}

// findPrograms builds the tools, and checks that the table covers the commands of etcd's.
func (b *interfaceBench) findPrograms(ctx context.Context) error {
	b.progress.step("building kvorumctl, etcdctl and etcdutl")
	builder := b.tools.builder
	builder.Tags = "grpcnotrace" // as in the Makefile
	kvorumctl, ownErr := builder.Kvorumctl(ctx)
	etcdctl, ctlErr := b.tools.builder.Etcdctl(ctx)
	etcdutl, utlErr := b.tools.builder.Etcdutl(ctx)
	if err := errors.Join(ownErr, ctlErr, utlErr); err != nil {
		return err
	}
	// A program's start depends on how its file was cached. Kvorum's has been evicted too.
	if err := errors.Join(evict(kvorumctl), evict(etcdctl), evict(etcdutl)); err != nil {
		return err
	}
	b.programs = map[string]string{
		"kvorum": b.tools.subject.system.Program[0], "kvorumctl": kvorumctl,
		"etcdctl": etcdctl, "etcdutl": etcdutl,
	}
	if b.rows != nil {
		return nil
	}
	for _, program := range []string{"etcdctl", "etcdutl"} {
		missing, err := b.table.uncovered(program, listFromHelp(ctx, b.programs))
		if err != nil {
			return err
		}
		if len(missing) > 0 {
			return fmt.Errorf("add a row or a reason to lab/bench/interfaces.txt for: %s",
				strings.Join(missing, ", "))
		}
	}
	return nil
}

// measureSection starts and fills the systems, and runs the scenarios of a section on them.
func (b *interfaceBench) measureSection(ctx context.Context, section string, size smallKeys) error {
	if ctx.Err() != nil || !b.table.selects(b.rows, section) {
		return nil
	}
	var sides []*side
	for _, sub := range b.subjects {
		if section == aloneSection && sub.name != kvorumName {
			continue
		}
		b.progress.step("%s %v: filling %s", section, size, sub.name)
		s, err := b.startSide(ctx, sub, section, size)
		if err != nil {
			return fmt.Errorf("%s %v: %w", section, size, err)
		}
		defer s.stop()
		sides = append(sides, s)
	}
	b.progress.step("%s %v: milliseconds of each system, and their ratio", section, size)
	var failures error
	var measured []line
	for _, script := range b.table.scripts[section] {
		isSetup := script.countRows(nil) == 0
		if len(sides) == 0 || ctx.Err() != nil || (!isSetup && script.countRows(b.rows) == 0) {
			continue
		}
		lines, err := b.measureScript(ctx, script, sides, size)
		if err != nil {
			b.progress.step("FAILED: %v", err)
			failures = errors.Join(failures, fmt.Errorf("%s %v: %w", section, size, err))
		}
		measured = append(measured, lines...)
	}
	return errors.Join(failures, b.record(measured...))
}

// measureScript repeats a scenario, and returns the lines of its selected rows.
func (b *interfaceBench) measureScript(
	ctx context.Context, script script, sides []*side, size smallKeys,
) (measured []line, _ error) {
	lines := make([]line, len(script))
	for i, step := range script {
		lines[i] = line{
			Condition: step.row, Metric: size.String(), Format: "%.1f",
			Values: map[string][]float64{}, AtMost: search.MaxTimeRatio,
		}
		if step.bulk && size.count >= bulkKeys {
			lines[i].AtMost = 1
		}
	}
	began := time.Now()
	for round := 0; b.needsRound(script, lines, round, time.Since(began)); round++ {
		if err := runRound(ctx, script, sides, round, lines); err != nil {
			return nil, err
		}
	}
	for i, step := range script {
		if !step.selected(b.rows) {
			continue
		}
		l := lines[i]
		b.progress.step("  %-22s %9s %9s  %s", step.row, l.value(kvorumName, false),
			l.value(etcdName, false), ratioCell(l))
		if ratio, known := l.ratio(); known && step.isShortCommand() {
			b.shortRatios = append(b.shortRatios, rowRatio{step.row, ratio})
		}
		for name, runs := range l.Values {
			median, _ := l.median(name)
			l.Values[name] = []float64{slices.Min(runs), median, slices.Max(runs)}
		}
		measured = append(append(measured, l), b.growth(step, l, size)...)
	}
	return measured, nil
}

func (b *interfaceBench) needsRound(script script, lines []line, done int, in time.Duration) bool {
	rows := script.countRows(b.rows)
	if rows == 0 || b.quick {
		return done == 0
	}
	budget := time.Duration(rows) * rowBudget
	for i, step := range script {
		if step.selected(b.rows) && lines[i].missed() {
			budget += suspectBudget
		}
	}
	return done < b.runs || in < budget
}

// runRound runs each step on each system, and adds the milliseconds to the step's line.
func runRound(ctx context.Context, script script, sides []*side, round int, lines []line) error {
	for _, s := range sides {
		s.set("round", round)
		if err := os.Mkdir(s.workDir(), 0o700); err != nil {
			return err
		}
		defer s.endRound()
	}
	for i, step := range script {
		for turn := range sides {
			s := sides[(turn+round)%len(sides)]
			if step.actions[s.name] == previousTime {
				lines[i].Values[s.name] = lines[i-1].Values[s.name]
				continue
			}
			took, err := s.run(ctx, step.actions[s.name], step.checks)
			if err == nil && took > settleAfter {
				err = s.awaitIdle(ctx)
			}
			if err != nil {
				return fmt.Errorf("%s: %s: %w", s.name, step.actions[s.name], err)
			}
			value := millis(took.Round(time.Microsecond))
			if step.cumulative {
				value += lines[i-1].Values[s.name][round]
			}
			lines[i].Values[s.name] = append(lines[i].Values[s.name], value)
		}
	}
	return nil
}

// growth returns a row's growth, once Kvorum has been measured at the small and the large size.
func (b *interfaceBench) growth(step scriptStep, l line, size smallKeys) []line {
	median, measured := l.median(kvorumName)
	if measured && size == b.small {
		b.smallTimes[step.row] = median
	}
	before, known := b.smallTimes[step.row]
	if !known || size != b.large {
		return nil
	}
	limit := float64(minGrowth)
	if step.bulk {
		limit = maxBulkGrowth
	}
	return []line{lineAlone(step.row, growthMetric, limit, median/before)}
}
