// Command qualify runs the long test suites on one commit, and writes one record of their results.
// It generates the table in docs/concepts/verification.md from that record.
//
//	make qualify                         run the steps that have not passed yet
//	make qualify ARGS='-only ^fuzz'      run some of them
//	make qualify ARGS='-repeat drills'   continue after a fix that can affect these steps
//	make qualify ARGS=-new               discard the record, and start with this commit
//	make qualify ARGS=-status            print the record and regenerate the table
//
// The record is saved after each step, so a run can be interrupted, and resumed on another machine.
// Several runs can share a checkout if they select different steps, and have their own network and
// mount namespaces. The benchmarks need an idle machine.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
)

type options struct {
	// only selects the steps to run. repeat, if not nil, selects those that a fix can affect.
	only, repeat    *regexp.Regexp
	restart, status bool
}

func main() {
	o := options{only: regexp.MustCompile("")}
	dir := flag.String("C", ".", "the repository's `directory`")
	flag.Func("only", "run only the steps whose names match this `regexp`", compileInto(&o.only))
	flag.Func("repeat", "accept the commits since the record as fixes, and repeat the steps whose "+
		"names match this `regexp`; ^$ matches none", compileInto(&o.repeat))
	flag.BoolVar(&o.restart, "new", false, "discard the record, and start with this commit")
	flag.BoolVar(&o.status, "status", false, "print the record, and regenerate the manual's table")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := qualify(ctx, checkout(*dir), steps, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "qualify:", err)
		os.Exit(1)
	}
}

func compileInto(target **regexp.Regexp) func(string) error {
	return func(text string) (err error) {
		*target, err = regexp.Compile(text)
		return err
	}
}

// qualify runs the selected steps that have not passed. It returns nil only if all selected steps
// have passed afterward.
func qualify(ctx context.Context, c checkout, all []step, o options, out io.Writer) error {
	selected := matching(all, o.only)
	if len(selected) == 0 {
		return fmt.Errorf("-only %s matches no step; -status lists them", o.only)
	}
	if err := checkRepeat(all, o.repeat); err != nil {
		return err
	}
	r, err := c.update(all, func(r *record) error {
		if o.status {
			return nil
		}
		return c.adopt(r, all, o)
	})
	if err != nil {
		return err
	}
	for _, s := range selected {
		if o.status || r.verdict(s).kind == passed {
			continue
		}
		if r, err = runAndRecord(ctx, c, all, s, r.tested(), out); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "\ncommit %s\n", cmp.Or(r.tested(), "none"))
	for _, s := range all {
		fmt.Fprintf(out, "%-22s %s\n", s.name, r.verdict(s))
	}
	for _, s := range selected {
		if r.verdict(s).kind != passed {
			return errors.New("not every step has passed; the logs are in " + logDir)
		}
	}
	return nil
}

// checkRepeat rejects a pattern with a mistyped alternative, which would keep a result that the fix
// has invalidated, or with an empty one, which would discard all results.
func checkRepeat(all []step, pattern *regexp.Regexp) error {
	if pattern == nil || pattern.String() == "^$" {
		return nil
	}
	for text := range strings.SplitSeq(pattern.String(), "|") {
		part, err := regexp.Compile(strings.NewReplacer("(", "", ")", "").Replace(text))
		if err != nil {
			part = pattern // the alternative cannot be checked alone
		}
		if text == "" || len(matching(all, part)) == 0 {
			return fmt.Errorf("-repeat: %q names no step; -status lists them, and ^$ repeats none",
				part)
		}
	}
	return nil
}

// runAndRecord runs one step of the given commit, and returns the updated record.
func runAndRecord(
	ctx context.Context, c checkout, all []step, s step, commit string, out io.Writer,
) (*record, error) {
	// An edit during a run of several hours would be tested under the wrong commit.
	if err := c.checkUnchanged(commit); err != nil {
		return nil, err
	}
	result, err := s.run(ctx, c, out)
	if err := errors.Join(err, c.checkUnchanged(commit)); err != nil {
		return nil, fmt.Errorf("%s was not recorded: %w", s.name, err)
	}
	result.Commit = commit
	r, err := c.update(all, func(r *record) error {
		r.Steps[s.name] = result
		fmt.Fprintf(out, "%s: %s\n", s.name, r.verdict(s))
		return nil
	})
	if err != nil {
		text, _ := json.Marshal(result) // cannot fail for this type
		return nil, fmt.Errorf("%w\nif the record's steps lack this result, add it: %q: %s", err,
			s.name, text)
	}
	return r, nil
}
