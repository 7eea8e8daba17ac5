package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

const (
	undoKeys   = 1000
	undoPrefix = "/shop/"
	undoToTime = "to a time"
)

// undoBench overwrites and restores a prefix beside many other keys, with the command line.
type undoBench struct {
	*session
	bed    *testbed
	binary string
	title  string
	// deploys counts the imports, each of which writes other values.
	deploys int
}

func measureUndo(ctx context.Context, s *session) error {
	keys := smallKeys{s.scaled(manyKeys), manyKeysValueBytes}
	archive, err := os.MkdirTemp(s.dir, "archive-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(archive)
	sub := withFlags(s.tools.subject, "--archive="+archive)
	bed, err := s.start(ctx, sub, conditions{oneMember: true})
	if err != nil {
		return err
	}
	defer bed.stop()
	u := &undoBench{
		session: s, bed: bed, binary: sub.system.Program[0],
		title: "undo 1000 keys among " + withCommas(fmt.Sprint(keys.count)),
	}
	s.progress.step("%s: writing %d keys", s.part, keys.count)
	if _, err := keys.load(ctx, bed); err != nil {
		return err
	}
	if _, err := u.deploy(ctx); err != nil {
		return err
	}
	if err := bed.awaitIdle(ctx); err != nil {
		return err
	}
	for _, row := range []undoRow{
		{name: undoToTime, maxSeconds: 2},
		{name: "revert an import", revert: true, maxSeconds: 2},
		{name: "to a time, from the archive", compact: true, maxSeconds: 2, maxMiB: 128},
		{name: "revert from the archive", revert: true, compact: true, maxSeconds: 2, maxMiB: 128},
	} {
		if err := u.measure(ctx, row); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
	}
	return u.measureProcedure(ctx)
}

// measureProcedure records the duration of all steps in the manual, for compacted keys.
func (u *undoBench) measureProcedure(ctx context.Context) error {
	var seconds []float64
	for range u.runs {
		moment := time.Now().Format(time.RFC3339Nano)
		bad, err := u.deploy(ctx)
		if err == nil {
			err = u.command(ctx, "compact", fmt.Sprint(bad.Revision)).Run()
		}
		if err != nil {
			return err
		}
		began := time.Now()
		for i, step := range [][]string{
			{"history", undoPrefix, "--prefix", "--since=2h", "--limit=0"},
			{"diff", undoPrefix, "--from=" + moment},
			{"undo", undoPrefix, "--to=" + moment, "--dry-run"},
			{"undo", undoPrefix, "--to=" + moment, "--yes"},
			{"diff", undoPrefix, "--from=" + moment},
		} {
			cmd := u.command(ctx, step...)
			out, err := cmd.CombinedOutput()
			hasFoundChanges := i == 1 && cmd.ProcessState.ExitCode() == 1 // the first diff
			if err != nil && !hasFoundChanges {
				return fmt.Errorf("%s: %w: %s", step[0], err, out)
			}
		}
		seconds = append(seconds, time.Since(began).Seconds())
	}
	u.progress.step("%s: all steps: %.2f s", u.title, seconds)
	took := lineAlone(u.title, "all steps of the manual, from the archive, s", 5, seconds...)
	took.Format = "%.2f"
	return u.record(took)
}

type undoRow struct {
	name               string
	revert, compact    bool
	maxSeconds, maxMiB float64
}

// undoOutput is the part of the commands' JSON output that the benchmark reads.
type undoOutput struct {
	Updated  int
	Revision int64
	Revert   string
	// peakBytes is the peak RSS of the command.
	peakBytes int64
}

// measure records the duration of an undo. Its memory is the peak RSS of the command, plus the
// largest increase of the member's anonymous memory.
func (u *undoBench) measure(ctx context.Context, row undoRow) error {
	var seconds, mebibytes []float64
	for range u.runs {
		target := "--to=" + time.Now().Format(time.RFC3339Nano)
		bad, err := u.deploy(ctx)
		if err == nil && row.compact {
			err = u.command(ctx, "compact", fmt.Sprint(bad.Revision)).Run()
		}
		member, procErr := procfs.NewProc(u.bed.Members[0].PID())
		before, statusErr := member.NewStatus()
		if err := errors.Join(err, procErr, statusErr); err != nil {
			return err
		}
		if row.revert {
			target = "--revert=" + bad.Revert
		}
		stop, began := watchAnon(u.bed.Cluster), time.Now()
		out, err := runForJSON(u.command(ctx, "undo", undoPrefix, target, "--yes", "-o", "json"))
		seconds = append(seconds, time.Since(began).Seconds())
		peaks, sampleErr := stop()
		if err := errors.Join(err, sampleErr); err != nil {
			return err
		}
		if out.Updated != undoKeys {
			return fmt.Errorf("the undo has updated %d of %d keys", out.Updated, undoKeys)
		}
		if out.peakBytes == 0 {
			return errors.New("failed to read the memory of the undo from /proc")
		}
		mebibytes = append(mebibytes, mib(out.peakBytes+max(peaks[0]-int64(before.RssAnon), 0)))
	}
	u.progress.step("%s: %s: %.2f s, %.0f MiB", u.title, row.name, seconds, mebibytes)
	took := lineAlone(u.title, row.name+", s", row.maxSeconds, seconds...)
	took.Format = "%.2f"
	return u.record(took, lineAlone(u.title, row.name+", MiB", row.maxMiB, mebibytes...))
}

// deploy overwrites all keys of the prefix.
func (u *undoBench) deploy(ctx context.Context) (undoOutput, error) {
	u.deploys++
	var file strings.Builder
	for i := range undoKeys {
		fmt.Fprintf(&file, "setting-%d: value of deploy %d\n", i, u.deploys)
	}
	cmd := u.command(ctx, "subtree", "import", "-", "--prefix="+undoPrefix, "-o", "json")
	cmd.Stdin = strings.NewReader(file.String())
	return runForJSON(cmd)
}

func (u *undoBench) command(ctx context.Context, args ...string) *exec.Cmd {
	args = append(args, "--endpoints="+u.bed.Members[0].Client)
	return exec.CommandContext(ctx, u.binary, args...)
}

func runForJSON(cmd *exec.Cmd) (out undoOutput, err error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	out.peakBytes, err = runForPeakRSS(cmd)
	if err != nil {
		return out, fmt.Errorf("%s: %w: %s", cmd, err, &stderr)
	}
	err = json.Unmarshal(stdout.Bytes(), &out)
	return out, err
}
