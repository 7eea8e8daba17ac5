package runner

import (
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

func (r *Result) print(out io.Writer, format string) error {
	switch format {
	case "json":
		return terminal.PrintJSON(out, r)
	case "csv":
		return r.printCSV(out)
	}
	var b strings.Builder
	r.printMembers(&b)
	for i, run := range r.Runs {
		if i > 0 {
			b.WriteString("\n")
		}
		if r.Comparison != nil {
			fmt.Fprintf(&b, "Run %d, %s: ", i+1, run.System)
		} else if run.Round > 0 {
			fmt.Fprintf(&b, "Round %d: ", run.Round)
		}
		run.print(&b)
	}
	switch {
	case r.Comparison != nil:
		b.WriteString("\n")
		r.Comparison.print(&b)
		r.printNotDurable(&b)
	case r.Spread != nil:
		r.printSpread(&b)
	case len(r.Runs) > 1 && r.Runs[0].Kubernetes != nil:
		r.printNodes(&b)
	case len(r.Runs) > 1:
		r.printSweep(&b)
	}
	if len(r.Runs) > 1 && r.Runs[0].Verdict != nil {
		r.printVerdicts(&b)
	}
	if r.InterruptedBy != "" {
		fmt.Fprintf(&b, "\n"+
			"INTERRUPTED: the results above were measured before this error:\n"+
			"%s\n",
			r.InterruptedBy)
	}
	if !r.OK {
		fmt.Fprintf(&b, "\nTo reproduce: %s\n", r.Command)
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// printMembers lists the target members and those that were unreachable. A comparison lists its own
// systems.
func (r *Result) printMembers(out io.Writer) {
	var asked []string
	for _, m := range r.Members {
		if m.Error != "" {
			fmt.Fprintln(out, "UNREACHABLE before the load:", m.Error)
			continue
		}
		text := strings.TrimSpace(m.Name + " at " + m.Endpoint)
		if m.Leader {
			text += " (leader)"
		}
		asked = append(asked, text)
	}
	if r.Comparison == nil && len(asked) > 0 {
		fmt.Fprintln(out, strings.Join(asked, ", "))
	}
}

// short formats a duration with about three significant digits.
func short(d time.Duration) string {
	switch {
	case d >= time.Second:
		return strconv.FormatFloat(d.Seconds(), 'f', 2, 64) + " s"
	case d >= 100*time.Millisecond:
		return strconv.FormatFloat(d.Seconds()*1e3, 'f', 0, 64) + " ms"
	}
	return strconv.FormatFloat(d.Seconds()*1e3, 'f', 2, 64) + " ms"
}

func (r *Run) describe() string {
	if r.Kubernetes != nil {
		return r.describeKubernetes()
	}
	values := strconv.Itoa(r.ValueMin)
	if r.ValueMax > r.ValueMin {
		values += " to " + strconv.Itoa(r.ValueMax)
	}
	loop := "closed loop"
	if r.Rate > 0 {
		loop = fmt.Sprintf("open loop at %g requests/s", r.Rate)
	}
	connections := "on " + textutil.Pluralize(r.Connections, "connection")
	if r.REST {
		connections = "over the REST API"
	}
	return fmt.Sprintf("%s %s, %s: %s, %s (%s), values of %s bytes",
		textutil.Pluralize(r.Clients, "client"), connections, loop, r.Mix,
		textutil.Pluralize(r.Keys, "key"), r.Distribution, values)
}

func (r *Run) print(out io.Writer) {
	fmt.Fprintln(out, r.describe())
	if r.Interrupted {
		fmt.Fprintln(out, "INTERRUPTED: the following results cover only part of the requested run")
	}
	if r.InterruptedBy != "" {
		fmt.Fprintln(out, "The run was stopped because", r.InterruptedBy)
	}
	if w := r.WarmUp; w.Took > 0 && w.Steady {
		fmt.Fprintf(out, "steady after %.1f s, then measured for %.1f s\n", w.Took.Seconds(),
			r.Elapsed.Seconds())
	} else if w.Took > 0 && w.Spread == 0 {
		fmt.Fprintf(out, "a warm-up of %.1f s is too short to detect a steady state, which takes "+
			"at least 3 s; measured for %.1f s\n", w.Took.Seconds(), r.Elapsed.Seconds())
	} else if w.Took > 0 && r.Unsent > 0 {
		fmt.Fprintf(out, "NOT steady after %.1f s: the backlog of requests kept growing; "+
			"measured for %.1f s\n", w.Took.Seconds(), r.Elapsed.Seconds())
	} else if w.Took > 0 {
		fmt.Fprintf(out, "NOT steady after %.1f s: throughput still varied by %.0f %%; measured "+
			"for %.1f s\n", w.Took.Seconds(), 100*w.Spread, r.Elapsed.Seconds())
	}
	fmt.Fprintln(out)
	t := terminal.Table{}
	t.Add("KIND", "DONE", "PER SECOND", "P50", "P90", "P99", "P99.9", "MAX", "REFUSED", "UNKNOWN")
	for _, f := range append([]hammer.Figures{r.All}, r.Kinds...) {
		l := f.Latency
		t.Add(f.Kind, strconv.FormatInt(f.Done, 10), fmt.Sprintf("%.0f", f.Throughput),
			short(l.P50), short(l.P90), short(l.P99), short(l.P999), short(l.Max),
			strconv.FormatInt(f.Refused, 10), strconv.FormatInt(f.Unknown, 10))
	}
	t.Print(out)
	if r.Unsent > 0 {
		fmt.Fprintf(out, "\n"+
			"%d scheduled requests were not sent: the rate exceeds the capacity of the system or "+
			"of the clients\n", r.Unsent)
	}
	if due, sent := r.All.Latency.P99, r.All.Answered.P99; due-sent > due/10 {
		fmt.Fprintf(out, "\n"+
			"Latencies are measured from each request's scheduled time. Measured from when it "+
			"was sent, p99 is %s.\n"+
			"The difference is time spent waiting for a free client or for this machine's CPU.\n",
			short(sent))
	}
	for _, e := range r.Errors {
		unknown := ""
		if e.Unknown {
			unknown = " (outcome unknown)"
		}
		fmt.Fprintf(out, "%14s%s: %s\n", textutil.Pluralize(e.Count, "time"), unknown, e.Text)
	}
	r.printFaults(out)
	r.printUsage(out)
	if r.NotDurable != "" {
		fmt.Fprintln(out, r.NotDurable)
	}
	if r.Limit != "" {
		fmt.Fprintln(out, r.Limit)
	}
	if r.Summary != nil {
		fmt.Fprintf(out, "\n%s\n", strings.Join(r.Summary, "\n"))
	}
	if r.Verdict != nil {
		printVerdict(out, r.Verdict)
	}
}

func (r *Run) printFaults(out io.Writer) {
	if len(r.Faults)+len(r.NoFaults) > 0 {
		fmt.Fprintln(out)
	}
	for _, f := range r.Faults {
		fmt.Fprintf(out, "%6.1f to %5.1f s  %s\n", f.Began.Sub(r.Started).Seconds(),
			f.Ended.Sub(r.Started).Seconds(), f)
	}
	if len(r.Faults) > 0 && r.Elections != nil {
		fmt.Fprintln(out, "Elections during the run:", *r.Elections)
	}
	for _, missing := range r.NoFaults {
		fmt.Fprintln(out, "Faults NOT injected:", missing)
	}
}

// printUsage prints the resource usage of each process. Columns that do not apply show "-".
func (r *Run) printUsage(out io.Writer) {
	t := terminal.Table{}
	t.Add("PROCESS", "CPU CORES", "FINAL MEMORY", "SYNCS/S", "SYNC TIME", "RECEIVED/S", "SENT/S",
		"LOG/S")
	for _, p := range r.Processes {
		mean, ok := r.used(p)
		if !ok {
			continue
		}
		cells := []string{
			p.Name, fmt.Sprintf("%.2f", mean.CPU),
			terminal.Size(p.Readings[len(p.Readings)-1].ResidentBytes), "-", "-", "-", "-", "-",
		}
		if mean.Syncs > 0 {
			cells[3], cells[4] = fmt.Sprintf("%.0f", mean.Syncs), short(mean.Sync)
		}
		if mean.ReceivedBytes+mean.SentBytes > 0 {
			cells[5] = terminal.Size(int64(mean.ReceivedBytes))
			cells[6] = terminal.Size(int64(mean.SentBytes))
		}
		if mean.LogBytes > 0 {
			cells[7] = terminal.Size(int64(mean.LogBytes))
		}
		t.Add(cells...)
	}
	if len(t.Rows) > 1 {
		fmt.Fprintln(out)
		t.Print(out)
	}
}

func printVerdict(out io.Writer, v *checker.Verdict) {
	fmt.Fprintln(out)
	if v.OK() {
		fmt.Fprint(out, "All consistency checks passed: ")
	} else {
		for _, broken := range v.Violations {
			fmt.Fprintf(out, "VIOLATION %s", broken)
		}
		if v.Inconclusive != "" {
			fmt.Fprintf(out, "INCONCLUSIVE: %s\n", v.Inconclusive)
		}
		fmt.Fprint(out, "Checked: ")
	}
	fmt.Fprintf(out, "%s (%d with unknown outcome), %s, %s ended, %s held; Porcupine checked %s\n",
		textutil.Pluralize(v.Operations, "operation"), v.Unknown,
		textutil.Pluralize(v.Events, "event"), textutil.Pluralize(v.Leases, "lease"),
		textutil.Pluralize(v.Holds, "lock"), textutil.Pluralize(v.Sampled-v.Undecided, "key"))
	if v.Undecided > 0 {
		fmt.Fprintf(out, "note: Porcupine gave up on %s because there are too many possible "+
			"orderings\n",
			textutil.Pluralize(v.Undecided, "key"))
	}
	for _, note := range v.Notes {
		fmt.Fprintln(out, "note:", note)
	}
}

// printVerdicts summarizes the verification results of several runs.
func (r *Result) printVerdicts(out io.Writer) {
	held := 0
	for _, run := range r.Runs {
		if run.Verdict.OK() {
			held++
		}
	}
	if held == len(r.Runs) {
		fmt.Fprintf(out, "\nAll consistency checks passed in all %d runs.\n", held)
		return
	}
	fmt.Fprintf(out, "\nVIOLATION or inconclusive result in %d of %d runs: see above.\n",
		len(r.Runs)-held,
		len(r.Runs))
}

// printSweep prints one line per run.
func (r *Result) printSweep(out io.Writer) {
	fmt.Fprintln(out)
	t := terminal.Table{}
	t.Add("CLIENTS", "RATE", "VALUE", "PER SECOND", "P50", "P99", "ERRORS")
	for _, run := range r.Runs {
		t.Add(strconv.Itoa(run.Clients), fmt.Sprintf("%g", run.Rate), strconv.Itoa(run.ValueMax),
			fmt.Sprintf("%.0f", run.All.Throughput), short(run.All.Latency.P50),
			short(run.All.Latency.P99), strconv.FormatInt(run.All.Refused+run.All.Unknown, 10))
	}
	t.Print(out)
}

// csvColumns are the columns of -o csv, which has one line per request type and run. In a
// comparison, system is A or B.
var csvColumns = []string{
	"run", "clients", "connections", "rate", "value_min_bytes", "value_max_bytes", "kind", "done",
	"refused", "unknown", "throughput_per_second", "min_ms", "mean_ms", "p50_ms", "p90_ms",
	"p99_ms", "p999_ms", "max_ms", "system",
}

func (r *Result) printCSV(out io.Writer) error {
	w := csv.NewWriter(out)
	_ = w.Write(csvColumns) // w.Error reports any failure
	for i, run := range r.Runs {
		for _, f := range append([]hammer.Figures{run.All}, run.Kinds...) {
			line := []string{f.Kind}
			for _, n := range []int64{f.Done, f.Refused, f.Unknown} {
				line = append(line, strconv.FormatInt(n, 10))
			}
			line = append(line, fmt.Sprintf("%.1f", f.Throughput))
			l := f.Latency
			for _, d := range []time.Duration{l.Min, l.Mean, l.P50, l.P90, l.P99, l.P999, l.Max} {
				line = append(line, fmt.Sprintf("%.3f", d.Seconds()*1e3))
			}
			_ = w.Write(slices.Concat([]string{
				strconv.Itoa(i + 1), strconv.Itoa(run.Clients), strconv.Itoa(run.Connections),
				fmt.Sprintf("%g", run.Rate), strconv.Itoa(run.ValueMin), strconv.Itoa(run.ValueMax),
			}, line, []string{run.System}))
		}
	}
	w.Flush()
	return w.Error()
}
