package explore

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/mutants/sourcepatch"
)

// mutants undo one clause each of the safety arguments in docs/internals/raft-extensions.md. They
// show that the bounds reach the states for which the clauses exist. search selects the subtests of
// TestHistories to run, which only saves time.
var mutants = []struct{ name, search, file, old, new string }{
	{
		// Releases up to 0.5.0 have this fault.
		"announcement-checks-stored-log", "figure-8-e/deep", "logview.go",
		"func (v *logView) has(entry termIndex) bool {",
		`func (v *logView) has(entry termIndex) bool { if BUG {
			term, err := v.stored.Term(uint64(entry.index))
			return err == nil && group.Term(term) == entry.term }`,
	},
	{
		"announcement-ignores-term", "overwrite/pair", "logview.go",
		"err == nil && term == entry.term\n}", "err == nil && (BUG || term == entry.term)\n}",
	},
	{
		"no-announcements", "replace-only-voter/heal", "committed.go",
		"if !c.announceDue {", "if BUG || !c.announceDue {",
	},
	{
		"report-before-sync", "forwarding/wide", "earlycommit.go",
		"\tfor i := range c.early.proposers {",
		"if BUG { synced = c.log.last }; for i := range c.early.proposers {",
	},
	{
		"commit-before-sync", "forwarding/wide", "earlycommit.go",
		"\tif index <= now.Committed ||",
		`reported := termIndex{now.Term, c.early.received.in(now.Term)}
		if BUG && c.log.has(reported) { index = reported.index }
		if index <= now.Committed ||`,
	},
	{
		"report-of-earlier-term", "overwrite/wide", "earlycommit.go",
		"c.early.received.in(now.Term))\n",
		"c.early.received.in(now.Term))\n" +
			"if BUG { index = min(c.early.synced.in(now.Term), c.early.received.index) }\n",
	},
	{
		"report-without-quorum", "grow/wide", "earlycommit.go",
		"c.config.IsQuorum(c.id, id)", "(BUG || c.config.IsQuorum(c.id, id))",
	},
	{
		"read-omits-early-commit", "forwarding/wide", "reads.go",
		"\treturn max(group.Index(committed),",
		"if BUG { return group.Index(committed) }; return max(group.Index(committed),",
	},
	{
		"read-confirmed-by-earlier-request", "two-reads/pair", "reads.go",
		"&& read.first <= attempt {", "&& (BUG || read.first <= attempt) {",
	},
	{
		"read-without-quorum", "minority/deep", "reads.go",
		"!c.config.IsQuorum(c.id,", "!BUG && !c.config.IsQuorum(c.id,",
	},
	{
		"read-before-commit-in-term", "successor/deep", "reads.go",
		"now.Role != Leader || !now.CommittedInTerm",
		"now.Role != Leader || !BUG && !now.CommittedInTerm",
	},
	{
		"read-without-leadership", "failover/wide", "reads.go",
		"\tc.node.ReadIndex(",
		`if read := &r.inflight[0]; BUG && now.Role == Leader {
			read.confirmed, read.index = true, c.readIndex(now.Term, uint64(now.Committed)) }
		c.node.ReadIndex(`,
	},
	{
		"failover-never-ends", "repair/heal", "failover.go",
		"func (f *failover) tick(c *Core) {",
		"func (f *failover) tick(c *Core) { if BUG { f.began = c.ticks }",
	},
	{
		"vote-request-before-sync", "overwrite/wide", "core.go",
		"if !slices.ContainsFunc(ready, isRequest) {",
		"if BUG || !slices.ContainsFunc(ready, isRequest) {",
	},
	{
		// See docs/internals/upstream-bugs.md. A leader that learns of a new term while it appends
		// entries writes them with that term.
		"hashicorp-695", "minority/pair", "core.go",
		"func (c *Core) collect(fx *Effects) {",
		`func (c *Core) collect(fx *Effects) {
		if was := c.known; BUG && was.Role == Leader { defer func() {
			for _, a := range fx.Appends { for _, e := range a.Entries() {
				if was.Term != c.known.Term && e.GetTerm() == uint64(was.Term) {
					e.Term = new(uint64(c.known.Term))
				}
			}}
		}()}`,
	},
	{
		"restart-forgets-changes", "grow/wide", "storage.go",
		"\treturn before, nil", "if BUG { before = 0 }; return before, nil",
	},
	{
		"repeated-batch-applied", "overwrite/heal", "applier.go",
		"if next.Seen(b.Origin) ||", "if !BUG && next.Seen(b.Origin) ||",
	},
	{
		"batch-overtakes", "forwarding/heal", "applier.go",
		"if b.Pipelined && !next", "if !BUG && b.Pipelined && !next",
	},
	{
		"lost-batch-not-repeated", "forwarding/heal", "batches.go",
		"if b.quietTicks(c) > timeout {", "if !BUG && b.quietTicks(c) > timeout {",
	},
	{
		// Releases 0.4.0 and 0.5.0 have this fault.
		"log-compacted-after-repair", "repair/wide", "core.go",
		"\tswitch bs.RaftState {", "if BUG { s.Applied = c.appliedPosition }; switch bs.RaftState {",
	},
	{
		"witness-counts-unsynced", "witness-unsynced-leader/wide", "witnesslead.go",
		"if w.counting(c) && recovered {",
		"if BUG { synced = c.log.last }; if w.counting(c) && recovered {",
	},
	{
		"witness-votes-while-engaged", "witness-missed-write/wide", "witnessvote.go",
		"case !r.Engaged ||", "case BUG || !r.Engaged ||",
	},
	{
		"witness-engaged-by-failed-write", "witness/wide", "witness.go",
		"written && w.writing.Engaged {", "(BUG || written) && w.writing.Engaged {",
	},
	{
		"witness-reads-before-engaged", "witness/wide", "witnesslead.go",
		"if w.counting(c) {\n\t\tw.respond", "if w.counting(c) || BUG && engaging {\n\t\tw.respond",
	},
}

const moduleRoot = "../../.."

func patches() (all []sourcepatch.Patch) {
	for _, m := range mutants {
		all = append(all, sourcepatch.Patch{
			Mutant: m.name, File: "replica/core/" + m.file, Old: m.old, New: m.new,
		})
	}
	return all
}

func TestMutantsApply(t *testing.T) { sourcepatch.Apply(t, moduleRoot, patches()) }

var runMutants = flag.Bool("explore.mutants", false, "run TestMutants")

// These match the first two lines of a violation in the output of TestHistories. One in the history
// itself has no depth.
var (
	reported      = regexp.MustCompile(`violation: (.*)`)
	reportedDepth = regexp.MustCompile(`at depth (\d+),`)
)

// TestMutants requires the published bounds to find each mutant. A control then repeats the search,
// to the same depth, on the unchanged core. If that fails too, the mutant has shown nothing.
func TestMutants(t *testing.T) {
	if !*runMutants {
		t.Skip("only with -explore.mutants; see make suite NAME=explore")
	}
	binary := sourcepatch.Build(t, moduleRoot, patches())
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			name, shape, _ := strings.Cut(m.search, "/")
			search := func(mutant, bound string) ([]byte, error) {
				only := fmt.Sprintf("-test.run=TestHistories/^%s$/%s", name, shape)
				cmd := exec.CommandContext(t.Context(), binary, only, bound)
				cmd.Env = append(os.Environ(), sourcepatch.Variable+"="+mutant)
				return cmd.CombinedOutput()
			}
			out, err := search(m.name, fmt.Sprint("-explore.steps=", publishedBudget))
			found := reported.FindSubmatch(out)
			if err == nil || found == nil {
				t.Fatalf("no violation was found (%v):\n%s", err, out)
			}
			foundAt := "0"
			if match := reportedDepth.FindSubmatch(out); match != nil {
				foundAt = string(match[1])
			}
			t.Logf("depth %s: %s", foundAt, found[1])
			if out, err := search("", "-explore.depth="+foundAt); err != nil {
				t.Errorf("the search also fails without the mutant (%v):\n%s", err, out)
			}
		})
	}
}
