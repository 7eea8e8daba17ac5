package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
)

// verdicts counts a package's test results. A test whose only failures are expected counts as
// excepted. A retried test counts in second and under its final result.
type verdicts struct{ passed, excepted, failed, second int }

// report checks the results against the exceptions.
type report struct {
	out          io.Writer
	exceptions   []*exception
	total, ended int
	counts       map[string]*verdicts
	// failures holds the lines that are repeated in the summary.
	failures []string
}

func newReport(out io.Writer, exceptions []*exception, total int) *report {
	return &report{
		out: out, exceptions: exceptions, total: total, counts: make(map[string]*verdicts),
	}
}

// add prints the result of one test. A failure is counted only on the last attempt.
func (r *report) add(res result, err error, last bool) (done bool) {
	word, notes := r.classify(res, err)
	done = word != "FAILED" || last
	if !done {
		word = "again"
	} else {
		r.count(res.pkg, word, last)
		if word == "FAILED" {
			r.failures = append(r.failures, notes...)
		}
	}
	fmt.Fprintf(r.out, "%3d/%d  %-8s  %s %s  %s\n",
		r.ended, r.total, word, res.pkg, res.name, res.took.Round(100*time.Millisecond))
	for _, note := range notes {
		fmt.Fprintf(r.out, "         %s\n", note)
	}
	return done
}

func (r *report) count(pkg, word string, second bool) {
	r.ended++
	c := r.counts[pkg]
	if c == nil {
		c = new(verdicts)
		r.counts[pkg] = c
	}
	if second {
		c.second++
	}
	switch word {
	case "ok":
		c.passed++
	case "excepted":
		c.excepted++
	default:
		c.failed++
	}
}

// classify compares a result with the exceptions and marks those that applied.
func (r *report) classify(res result, err error) (word string, notes []string) {
	if err != nil {
		return "FAILED", []string{fmt.Sprintf("%s did not run: %v", res.name, err)}
	}
	for _, p := range res.parts {
		for _, e := range r.exceptions {
			e.ran = e.ran || e.covers(p.name)
		}
	}
	word = "ok"
	for _, p := range notPassed(res.parts) {
		if e := r.exceptionFor(p.name); e != nil {
			e.needed = true
			if word == "ok" {
				word = "excepted"
			}
			continue
		}
		word = "FAILED"
		what := "failed"
		if p.end == "SKIP" {
			what = "was skipped"
		}
		notes = append(notes, fmt.Sprintf("%s %s: %s", p.name, what, res.log))
	}
	return word, notes
}

func (r *report) exceptionFor(name string) *exception {
	for _, e := range r.exceptions {
		if e.covers(name) {
			return e
		}
	}
	return nil
}

// finish prints the summary and reports whether the results match the exceptions. After a full run,
// every exception must also have matched a test.
func (r *report) finish(everything bool) bool {
	for _, e := range r.exceptions {
		switch {
		case e.ran && !e.needed && !strings.HasPrefix(e.reason, sometimes):
			r.failures = append(r.failures,
				fmt.Sprintf("%s passes: remove it from %s", e.name, exceptionsFile))
		case everything && !e.ran && !e.needed:
			r.failures = append(r.failures,
				fmt.Sprintf("%s matches no test: remove it from %s", e.name, exceptionsFile))
		}
	}
	if len(r.failures) > 0 {
		fmt.Fprintf(r.out, "\n%s\n", strings.Join(r.failures, "\n"))
	}
	r.table()
	return len(r.failures) == 0
}

func (r *report) table() {
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\npackage\tpassed\texcepted\tfailed\tretried\t")
	row := func(name string, v verdicts) {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t\n", name, v.passed, v.excepted, v.failed, v.second)
	}
	var all verdicts
	for _, pkg := range packages {
		if v := r.counts[pkg]; v != nil {
			row(pkg, *v)
			all.passed += v.passed
			all.excepted += v.excepted
			all.failed += v.failed
			all.second += v.second
		}
	}
	row("all", all)
	w.Flush()
}
