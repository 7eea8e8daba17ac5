package drills

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

// This file lets a drill run the next steps that a command prints.

// shellWord matches a word of a printed command line, which may be in single quotes.
var shellWord = regexp.MustCompile(`(?:'[^']*'|[^\s'])+`)

// printed returns the arguments of the first command in an output that starts with a prefix such as
// "kvorum serve". The command ends with its line, with "&&" or with a double quote.
func (d *drill) printed(output, prefix string) (args []string) {
	start := strings.Index(output, prefix)
	if start < 0 {
		d.T.Fatalf("the output does not suggest %q:\n%s", prefix, output)
	}
	rest := strings.ReplaceAll(output[start:], "\\\n", " ")
	line := regexp.MustCompile(`\n|&&|"`).Split(rest, 2)[0]
	for _, word := range shellWord.FindAllString(line, -1)[1:] {
		args = append(args, strings.ReplaceAll(word, "'", ""))
	}
	return args
}

// awaitAdvice waits until "kvorum status" suggests a command for a store, and returns its output.
func (d *drill) awaitAdvice(s *store, prefix string) (advice string) {
	d.await("kvorum status suggests "+prefix, func(context.Context) error {
		out, err := d.execute(d.at(s, "status")...)
		if advice = out.Stderr; !strings.Contains(advice, prefix) {
			return fmt.Errorf("it prints %q: %v", advice, err)
		}
		return nil
	})
	return advice
}

// beginUntil is like begin, and returns the output so far once it contains a text.
func (d *drill) beginUntil(text string, args ...string) (output string, _ <-chan error) {
	defer d.holdFaults()()
	began := time.Now()
	d.act("$ kvorum", strings.Join(args, " "), "&")
	file, err := os.CreateTemp(d.Dir, "command-*.log")
	d.must(err)
	read := func() string {
		data, _ := os.ReadFile(file.Name())
		return string(data)
	}
	done := make(chan error, 1)
	go func() {
		defer file.Close()
		ctx, cancel := context.WithTimeout(d.Ctx, *patience)
		defer cancel()
		cmd := d.Command(ctx, append([]string{d.binary}, args...)...)
		cmd.Stdout, cmd.Stderr = file, file
		err := cmd.Run()
		if err != nil && d.disturbedSince(began) {
			// The cluster completes the change.
			_, err = d.persist(d.at(d.root, "status", "--wait")...)
		} else if err != nil {
			err = fmt.Errorf("%s: %w\n%s", cmd, err, read())
		}
		done <- err
	}()
	d.await("the command prints "+text, func(context.Context) error {
		if len(done) > 0 {
			d.T.Fatalf("kvorum %s has not waited for the next step: %v", args[0], <-done)
		}
		if output = read(); !strings.Contains(output, text) || !strings.HasSuffix(output, "\n") {
			return fmt.Errorf("it has printed %q", output)
		}
		return nil
	})
	return output, done
}

// applyRemedies runs the commands that "kvorum status" prints, word for word. Many of them only
// investigate, and fail while the problem lasts.
func (d *drill) applyRemedies() {
	var rows []struct{ Findings health.Findings }
	out, _ := d.try(d.at(d.root, "status", "-o=json")...)
	_ = json.Unmarshal([]byte(out), &rows) // it is empty if no member runs
	done := make(map[string]bool)
	for _, row := range rows {
		for _, f := range row.Findings {
			if f.Severity == health.Warning || done[f.Command] ||
				slices.Contains(d.rescued, f.Command) {
				continue
			}
			done[f.Command] = true
			for _, c := range f.Commands {
				out, err := d.try(c.Args[1:]...)
				isSaved := err == nil || strings.Contains(out+err.Error(), "may be stale")
				if isSaved && strings.HasPrefix(f.Command, "kvorum snapshot save") {
					d.rescued = append(d.rescued, f.Command)
				}
				if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 2 {
					d.T.Fatalf("the remedy for %s is a usage error: %v", f.Code, err)
				}
			}
		}
	}
}
