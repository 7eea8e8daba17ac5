package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// checkout is the root directory of the repository.
type checkout string

func (c checkout) path(name string) string { return filepath.Join(string(c), name) }

// code is a Git pathspec for the files that can change a result. It leaves out what a qualification
// writes, and this program, which records each step's command.
var code = []string{
	"--", ".", ":!*.md", ":!" + recordFile, ":!" + tempFile, ":!tools/qualify", ":!lab/bench/results",
}

// failingInput matches the Git status of a file that the fuzzer has written. The file belongs to
// the step's failure, which must be recorded, and it cannot make a test pass.
var failingInput = regexp.MustCompile(`^\?\? (.*/)?testdata/fuzz/`)

const missingCommitAdvice = "fetch the record's commit, or start again with -new"

// git returns the lines that a Git command prints.
func (c checkout) git(args ...string) ([]string, error) {
	out, err := exec.Command("git", append([]string{"-C", string(c)}, args...)...).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return nil, fmt.Errorf("git %s: %s", args[0], strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), err
}

// checkCommitted returns an error if the code differs from that of HEAD.
func (c checkout) checkCommitted() error {
	status := []string{"status", "--porcelain", "--untracked-files=all"}
	changed, err := c.git(slices.Concat(status, code)...)
	changed = slices.DeleteFunc(changed, failingInput.MatchString)
	if len(changed) > 0 {
		return fmt.Errorf("the checkout has uncommitted changes, such as %s: commit them first",
			strings.TrimSpace(changed[0]))
	}
	return err
}

// checkUnchanged returns an error unless the checkout has the code of the given commit.
func (c checkout) checkUnchanged(commit string) error {
	if err := c.checkCommitted(); err != nil {
		return err
	}
	changed, err := c.git(slices.Concat([]string{"diff", "--name-only", commit, "HEAD"}, code)...)
	if err != nil {
		return fmt.Errorf("%w: %s", err, missingCommitAdvice)
	}
	if len(changed) > 0 {
		return fmt.Errorf("the record is for commit %s, and %s has changed since: pass -repeat "+
			"with the steps that the changes can affect, or start again with -new", commit,
			changed[0])
	}
	return nil
}

// adopt makes the record one for the code in the checkout, if the options permit that.
func (c checkout) adopt(r *record, all []step, o options) error {
	if err := c.checkCommitted(); err != nil {
		return err
	}
	head, err := c.git("rev-parse", "--short=8", "HEAD")
	if err != nil {
		return err
	}
	switch {
	case o.restart || r.Commit == "":
		changed, err := c.git("status", "--porcelain", "--", recordFile)
		if err != nil {
			return err
		}
		if len(changed) > 0 && len(r.Steps) > 0 {
			return fmt.Errorf("%s has uncommitted results: omit -new to resume, or commit or "+
				"delete the file to start again", recordFile)
		}
		*r = record{Commit: head[0], Steps: make(map[string]result)}
	case o.repeat != nil:
		log := []string{"log", "--reverse", "--format=%s", r.tested() + "..HEAD"}
		subjects, err := c.git(slices.Concat(log, code)...)
		if err != nil {
			return fmt.Errorf("%w: %s", err, missingCommitAdvice)
		}
		if len(subjects) == 0 && c.checkUnchanged(r.tested()) != nil {
			return fmt.Errorf("the checkout is older than the record's commit %s: check out that "+
				"commit or a later one, or start again with -new", r.tested())
		}
		if len(subjects) == 0 {
			return fmt.Errorf("no code has changed since commit %s: omit -repeat", r.tested())
		}
		r.addFix(head[0], subjects, matching(all, o.repeat))
	}
	return c.checkUnchanged(r.tested())
}
