package statuscmd

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// printLatency prints where the latency goes, and its causes.
func printLatency(out io.Writer, top latency.Top) {
	l := top.Latency
	if l == nil {
		fmt.Fprintln(out, "The latency is unknown, because the member at this endpoint does not "+
			"record it: upgrade the member, or use another endpoint.")
		return
	}
	for _, m := range l.Missing {
		if slices.Contains(top.Missing, m) {
			continue
		}
		what := quoted(m.Member)
		if !m.Before.IsZero() {
			what += " before " + m.Before.Local().Format(time.TimeOnly)
		}
		fmt.Fprintf(out, "The latency of member %s is missing: %s\n", what, m.Error)
	}
	if l.Advice != "" {
		defer fmt.Fprintln(out, progname.AdaptRemedy(l.Advice))
	}
	if len(l.Timeline) == 0 {
		return
	}
	fmt.Fprintln(out)
	printSplits(out, l.Splits)
	fmt.Fprintln(out)
	period := func(c latency.Cause) string {
		return c.From.Local().Format(time.TimeOnly) + " to " + c.To.Local().Format(time.TimeOnly)
	}
	for _, c := range l.Causes {
		fmt.Fprintf(out, "Cause, %s: %s\n  remedy: %s\n", period(c), c.Message,
			progname.AdaptRemedy(c.Remedy))
	}
	switch {
	case len(l.Causes) > 0:
	case len(l.Missing) > 0:
		fmt.Fprintln(out, "No cause of slow requests was found on the members that reported.")
	default:
		fmt.Fprintln(out, "No member or client was found to slow requests down.")
	}
	for _, c := range l.Notes {
		fmt.Fprintf(out, "Little or no effect on requests, %s: %s\n", period(c), c.Message)
	}
}

func printSplits(out io.Writer, all latency.Splits) {
	head := []string{
		"LATENCY", "REQUESTS", "MEAN", "QUEUEING", "DISK", "NETWORK", "APPLY", "UNKNOWN",
	}
	if all.Writes.Unknown+all.Reads.Unknown+all.Lists.Unknown == 0 {
		head = head[:len(head)-1]
	}
	var t terminal.Table
	t.Add(head...)
	add := func(name string, s latency.Split) {
		if s.Requests == 0 {
			return
		}
		cells := []string{name, fmt.Sprintf("%.0f", s.Requests)}
		for _, ms := range []float64{s.Total, s.Queueing, s.Disk, s.Network, s.Apply, s.Unknown} {
			cells = append(cells, latency.FormatMillis(ms))
		}
		t.Add(cells[:len(head)]...)
	}
	add("writes", all.Writes)
	add("reads", all.Reads)
	add("lists", all.Lists)
	t.Print(out)
}
