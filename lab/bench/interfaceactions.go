package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

const (
	// untilWord precedes an action that does not end by itself.
	untilWord = "until"
	// exit1Word precedes a command whose regular exit status is 1.
	exit1Word = "exit-1"
	// actionTimeout is far above the duration of any action.
	actionTimeout = 2 * time.Minute
)

// action performs one column of a row, and writes its output.
type action func(ctx context.Context, out io.Writer) error

// run times an action of interfaces.txt, and checks its output.
func (s *side) run(ctx context.Context, text string, checkTexts []string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	var checks outputChecks
	for _, check := range checkTexts {
		checks = append(checks, mustParseCheck(s.expand(check)))
	}
	words := strings.Fields(s.expand(text))
	if words[0] == untilWord {
		return runUntil(ctx, s.action(words[1:]), checks[0])
	}
	var load hammer.Load
	if _, err := fmt.Sscanf(words[0], "%d/%d", &load.Requests, &load.Clients); err == nil {
		return runRepeated(ctx, s.action(words[1:]), load, checks)
	}
	return runOnce(ctx, s.action(words), checks, s.variables)
}

func (s *side) expand(text string) string {
	return os.Expand(text, func(name string) string { return s.variables[name] })
}

// runOnce collects the output in a file in memory, so that neither a reader nor a disk slows the
// action down. The checks set variables.
func runOnce(
	ctx context.Context, act action, checks outputChecks, variables map[string]string,
) (time.Duration, error) {
	fd, err := unix.MemfdCreate("output", unix.MFD_CLOEXEC)
	if err != nil {
		return 0, err
	}
	file := os.NewFile(uintptr(fd), "output")
	defer file.Close()
	began := time.Now()
	err = act(ctx, file)
	took := time.Since(began)
	size, seekErr := file.Seek(0, io.SeekEnd)
	if err := errors.Join(err, seekErr); err != nil {
		return 0, err
	}
	var output []byte
	if size > 0 {
		output, err = unix.Mmap(fd, 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return 0, err
		}
		defer unix.Munmap(output)
	}
	return took, checks.verify(output, variables)
}

func runRepeated(
	ctx context.Context, act action, load hammer.Load, checks outputChecks,
) (time.Duration, error) {
	began := time.Now()
	_, err := runWorkers(ctx, load, func(int) hammer.ClientFunc {
		var output bytes.Buffer
		variables := map[string]string{}
		return func(ctx context.Context) (string, error) {
			output.Reset()
			if err := act(ctx, &output); err != nil {
				return "", err
			}
			return "", checks.verify(output.Bytes(), variables)
		}
	})
	return time.Since(began), err
}

// runUntil interrupts the action once its output has the text often enough.
func runUntil(ctx context.Context, act action, check outputCheck) (time.Duration, error) {
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	counter := &textCounter{text: []byte(check.text), left: check.count, interrupt: interrupt}
	began := time.Now()
	err := act(ctx, counter)
	if counter.left > 0 {
		return 0, errors.Join(err, fmt.Errorf("the output lacks %q %d times", check.text,
			counter.left))
	}
	return counter.reached.Sub(began), nil
}

// textCounter counts a text in a stream.
type textCounter struct {
	text      []byte
	left      int
	tail      []byte // is shorter than text, and may be its beginning
	reached   time.Time
	interrupt func()
}

func (c *textCounter) Write(p []byte) (int, error) {
	c.tail = append(c.tail, p...)
	c.left -= bytes.Count(c.tail, c.text)
	c.tail = append(c.tail[:0], c.tail[max(len(c.tail)-len(c.text)+1, 0):]...)
	if c.left <= 0 && c.reached.IsZero() {
		c.reached = time.Now()
		c.interrupt()
	}
	return len(p), nil
}

func (s *side) action(words []string) action {
	if words[0] == exit1Word {
		return expectExit1(s.action(words[1:]))
	}
	if call, ok := interfaceCalls[strings.Join(words, " ")]; ok {
		return func(ctx context.Context, out io.Writer) error {
			result, err := call(s, ctx)
			if err == nil {
				_, err = fmt.Fprint(out, result)
			}
			return err
		}
	}
	if program, ok := s.programs[words[0]]; ok {
		args := words[1:]
		if words[0] == "etcdctl" { // It ignores the variable for this flag.
			args = append([]string{"--command-timeout=" + actionTimeout.String()}, args...)
		}
		return s.command(program, args)
	}
	return s.request(words[0], words[1], strings.Join(words[2:], " "))
}

func expectExit1(act action) action {
	return func(ctx context.Context, out io.Writer) error {
		err := act(ctx, out)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
			return nil
		}
		return errors.Join(errors.New("expected exit status 1"), err)
	}
}

func (s *side) command(program string, args []string) action {
	var input string
	if name, ok := strings.CutPrefix(args[len(args)-1], "<"); ok {
		input, args = s.variables[name], args[:len(args)-1]
	}
	return func(ctx context.Context, out io.Writer) error {
		var stderr bytes.Buffer
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), out, &stderr
		cmd.Dir, cmd.SysProcAttr = s.workDir(), procs.WithParent()
		// Kvorum reads ETCDCTL_ENDPOINTS too. An inherited variable could select another cluster.
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "TMPDIR=" + s.dir,
			"ETCDCTL_ENDPOINTS=" + strings.Join(s.Addresses(), ","),
			"KVORUM_TIMEOUT=" + actionTimeout.String(),
		}
		// A candidate resigns at an interrupt, so that the next one does not wait for its lease.
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.WaitDelay = procs.DefaultStopGrace
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%w: %.1000s", err, bytes.TrimSpace(stderr.Bytes()))
		}
		return nil
	}
}

// request sends an HTTP request. The method GZIP is a GET that requires a compressed response.
func (s *side) request(method, path, body string) action {
	header := http.Header{}
	compressed := method == "GZIP"
	if compressed {
		method = http.MethodGet
		header.Set("Accept-Encoding", "gzip")
	}
	url := "http://" + s.Members[0].Client + path
	return func(ctx context.Context, out io.Writer) error {
		req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			return err
		}
		req.Header = header
		resp, err := s.http.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var content io.Reader = resp.Body
		if resp.StatusCode >= http.StatusMultipleChoices {
			text, err := io.ReadAll(content)
			return errors.Join(fmt.Errorf("%s: %.1000s", resp.Status, text), err)
		}
		if compressed {
			content, err = gzip.NewReader(content)
		}
		if err == nil {
			_, err = io.Copy(out, content)
		}
		return err
	}
}

// outputCheck is a check of interfaces.txt. It has either a pattern, or a count and a text.
type outputCheck struct {
	pattern *regexp.Regexp
	count   int
	text    string
}

// sizeText is the text of a check whose count is the least size of the output.
const sizeText = "bytes"

func mustParseCheck(check string) outputCheck {
	first, text, hasText := strings.Cut(check, " ")
	count, err := strconv.Atoi(first)
	if err != nil || !hasText {
		return outputCheck{pattern: regexp.MustCompile(check)}
	}
	return outputCheck{count: count, text: text}
}

type outputChecks []outputCheck

func (checks outputChecks) verify(output []byte, variables map[string]string) error {
	for _, c := range checks {
		if err := c.verify(output, variables); err != nil {
			return fmt.Errorf("%w: %q", err, output[:min(len(output), 300)])
		}
	}
	return nil
}

func (c outputCheck) verify(output []byte, variables map[string]string) error {
	switch {
	case c.pattern != nil:
		groups := c.pattern.FindSubmatch(output)
		if groups == nil {
			return fmt.Errorf("the output does not match %s", c.pattern)
		}
		for i, name := range c.pattern.SubexpNames() {
			if name != "" {
				variables[name] = string(groups[i])
			}
		}
	case c.text == sizeText:
		if len(output) < c.count {
			return fmt.Errorf("the output has %d bytes, expected %d", len(output), c.count)
		}
	default:
		found := bytes.Count(output, []byte(c.text))
		if found != c.count {
			return fmt.Errorf("the output has %s %d times, expected %d", c.text, found, c.count)
		}
	}
	return nil
}
