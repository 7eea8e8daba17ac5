package main

import (
	"fmt"
	"io"
	"time"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/lab/sim"
)

// simSummary is the result of kvorum-lab sim.
type simSummary struct {
	sim.Options
	sim.Report
	Took   time.Duration
	Commit string // the commit from which the program was built
}

// simReport is the output of sim -o json.
type simReport struct {
	OK bool `json:"ok"`
	sim.Report
	Commit   string           `json:"commit,omitempty"`
	Seconds  float64          `json:"seconds"`
	Replay   []string         `json:"replay,omitempty"`
	Counters map[string]int64 `json:"counters"`
}

// Print prints the summary as text or as JSON.
func (s *simSummary) Print(out io.Writer, asJSON bool) error {
	if asJSON {
		return s.printJSON(out)
	}
	var t terminal.Table
	for _, counter := range sim.Counters() {
		t.Add(fmt.Sprintf("%12d", s.Counts[counter]), counter.Label())
	}
	t.Print(out)
	for _, v := range s.Violations {
		fmt.Fprintf(out, "\nFAILED seed %d at commit %s\n%s\nreplay: %s\n", v.Seed, s.Commit,
			v.Violation, s.ReplayCommand(v.Seed))
	}
	for _, seed := range s.Differences {
		fmt.Fprintf(out,
			"\n"+
				"DIFFERENT seed %d at commit %s: the second run differed from the first\n"+
				"replay: %s --verify-replay\n", seed, s.Commit, s.ReplayCommand(seed))
	}
	again := ""
	if s.VerifyReplay {
		again = ", each run twice: " + textutil.Pluralize(len(s.Differences), "difference")
	}
	_, err := fmt.Fprintf(out,
		"\n%s with %s in %v (%.0f per minute)%s: %d failed. Trace %016x\n",
		textutil.Pluralize(s.Runs, "seed"), textutil.Pluralize(s.Operations, "operation"),
		s.Took.Round(time.Millisecond),
		float64(s.Runs)/s.Took.Minutes(), again, len(s.Violations), s.Trace)
	return err
}

func (s *simSummary) printJSON(out io.Writer) error {
	j := simReport{
		OK: s.OK(), Report: s.Report, Commit: s.Commit, Seconds: s.Took.Seconds(),
		Counters: map[string]int64{},
	}
	for _, v := range s.Violations {
		j.Replay = append(j.Replay, s.ReplayCommand(v.Seed))
	}
	for _, counter := range sim.Counters() {
		j.Counters[counter.String()] = s.Counts[counter]
	}
	return terminal.PrintJSON(out, j)
}
