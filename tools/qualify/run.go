package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	logDir           = "bin/qualify"
	progressInterval = time.Minute
	// stopTimeout is how long an interrupted step may take to stop its clusters.
	stopTimeout = 30 * time.Second
)

// run executes the step. An error means that there is no result, as after an interruption.
func (s step) run(ctx context.Context, c checkout, out io.Writer) (result, error) {
	name := filepath.Join(logDir, s.name+".log")
	if err := os.MkdirAll(c.path(logDir), 0o755); err != nil {
		return result{}, err
	}
	log, err := os.OpenFile(c.path(name), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return result{}, err
	}
	defer log.Close()
	// Two runs that share a log would be evaluated on each other's output. The step's processes
	// inherit the lock, so it also covers those that outlive a killed run.
	err = syscall.Flock(int(log.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return result{}, fmt.Errorf("%s is already running: wait for it, or stop the processes "+
			"that \"fuser -v %s\" lists", s.name, name)
	}
	if err != nil {
		return result{}, err
	}
	defer syscall.Flock(int(log.Fd()), syscall.LOCK_UN)
	if err := log.Truncate(0); err != nil {
		return result{}, err
	}
	fmt.Fprintf(out, "%s: %s > %s\n", s.name, s.command(), name)

	cmd := exec.CommandContext(ctx, "make", s.args...)
	cmd.Dir = string(c)
	cmd.Stdout, cmd.Stderr = log, log
	if cmd.Env, err = c.stepEnvironment(); err != nil {
		return result{}, err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = stopTimeout
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	err = s.await(cmd, log.Name(), out)
	if ctx.Err() != nil {
		return result{}, errors.New("interrupted; resume without -new and -repeat")
	}
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		return result{}, err
	}
	output, err := os.ReadFile(log.Name())
	res := s.parse(string(output))
	res.Command = s.command()
	res.Date = began.UTC().Format(time.DateOnly)
	res.Machine = fmt.Sprintf("%s/%s with %d cores", runtime.GOOS, runtime.GOARCH, runtime.NumCPU())
	res.Seconds = int(time.Since(began).Seconds())
	res.Status = cmd.ProcessState.ExitCode()
	return res, err
}

// await waits for the command, and prints the last line of its log from time to time.
func (s step) await(cmd *exec.Cmd, log string, out io.Writer) error {
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	began, progress := time.Now(), time.Tick(progressInterval)
	for {
		select {
		case err := <-done:
			return err
		case <-progress:
			output, _ := os.ReadFile(log) // run reports the error
			text := strings.TrimSpace(string(output))
			fmt.Fprintf(out, "%s: %.0f min: %.80s\n", s.name, time.Since(began).Minutes(),
				strings.TrimSpace(text[strings.LastIndex(text, "\n")+1:]))
		}
	}
}

var (
	// failedTest has the formats of "go test", of tools/fuzz.sh and of lab/suites/etcd/etcdsuite.
	failedTest  = regexp.MustCompile(`(?m)^(?: *--- FAIL: |FAIL  | *\d+/\d+  FAILED +\S+ )(\S+)`)
	skippedTest = regexp.MustCompile(`(?m)^ *--- SKIP: (\S+)`)
)

// parse extracts the measures and the names of the failed and skipped tests.
func (s step) parse(output string) result {
	res := result{Counts: make(map[string]int)}
	for _, match := range failedTest.FindAllStringSubmatch(output, -1) {
		res.Failed = append(res.Failed, match[1])
	}
	for _, match := range skippedTest.FindAllStringSubmatch(output, -1) {
		res.Skipped = append(res.Skipped, match[1])
	}
	for _, m := range s.measures {
		res.Counts[m.unit] = m.count(output)
	}
	return res
}

func (m measure) count(output string) (sum int) {
	for _, match := range regexp.MustCompile("(?m)"+m.pattern).FindAllStringSubmatch(output, -1) {
		n := 1
		if len(match) > 1 {
			n, _ = strconv.Atoi(match[1]) // the group matches only digits
		}
		sum += n
	}
	return sum
}
