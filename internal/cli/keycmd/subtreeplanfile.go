package keycmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	planSuffix = ".plan"
	// maxListedPlans limits the unfinished plans that a command reports.
	maxListedPlans = 5
)

// planFile is a saved plan in the file system of the command.
type planFile struct {
	*subtree.SavedPlan
	file *os.File
}

// userPlanDir returns the default directory for saved plans, or "" if the user has no home.
func userPlanDir() string {
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) { // the specification of the variable ignores a relative path
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		state = filepath.Join(home, ".local", "state")
	}
	return filepath.Join(state, "kvorum", "plans")
}

// savePlan saves a plan in dir. If dir is empty, it uses the first default that can hold the plan.
func savePlan(dir string, header subtree.PlanHeader, p *subtree.Plan) (*planFile, error) {
	dirs := []string{dir}
	if dir == "" {
		dirs = []string{userPlanDir(), os.TempDir()}
		if runtime.GOOS == "linux" {
			dirs = append(dirs, "/dev/shm") // writable even in a container with a read-only root
		}
	}
	var failures []string
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		saved, err := savePlanIn(osfile.Resolve(dir), header, p)
		if err == nil {
			return saved, nil
		}
		failures = append(failures, err.Error())
	}
	return nil, fmt.Errorf("failed to save the plan (%s)", strings.Join(failures, "; "))
}

func savePlanIn(dir string, header subtree.PlanHeader, p *subtree.Plan) (*planFile, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	// The file is new and has mode 0600, so a shared directory is safe too.
	file, err := os.CreateTemp(dir, "kvorum-"+header.Operation+"-*"+planSuffix)
	if err != nil {
		return nil, err
	}
	f := &planFile{file: file}
	f.SavedPlan, err = subtree.CreatePlan(file, header)
	if err == nil {
		err = f.Add(p)
	}
	if err == nil {
		err = f.Seal()
	}
	if err == nil {
		err = osfile.SyncAbove(file.Name(), filepath.Dir, osfile.SyncDir)
	}
	if err != nil {
		return nil, errors.Join(err, f.remove())
	}
	return f, nil
}

func openPlanFile(path string) (*planFile, error) {
	file, err := os.OpenFile(osfile.Resolve(path), os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: a plan is deleted when it has been finished; otherwise, run "+
			"the command on the machine that saved the plan", err)
	}
	if err != nil {
		// A plan can also be finished from a read-only file, which records no progress.
		file, err = os.Open(osfile.Resolve(path))
	}
	if err != nil {
		return nil, err
	}
	saved, err := subtree.OpenPlan(file)
	if err != nil {
		_ = file.Close() // nothing was written
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &planFile{saved, file}, nil
}

func (f *planFile) remove() error {
	_ = f.file.Close() // Windows cannot delete an open file, and the content no longer matters
	if err := os.Remove(f.file.Name()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// resumeCommand returns the command that finishes the plan in a file.
func resumeCommand(path string, flags ...string) string {
	words := append([]string{path}, flags...)
	for i := range words {
		words[i] = textutil.ShellWord(words[i])
	}
	return progname.Adapt("kvorum subtree resume ") + strings.Join(words, " ")
}

// printUnfinishedPlans reports the plans in dir that were saved with the same connection flags. The
// output of a command that was killed may be lost, and repeating an undo may no longer be possible.
func printUnfinishedPlans(out io.Writer, dir string, flags []string) {
	entries, _ := os.ReadDir(dir) // it usually does not exist, and the report is only a reminder
	listed := 0
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), planSuffix) || !entry.Type().IsRegular() {
			continue
		}
		path := osfile.Resolve(filepath.Join(dir, entry.Name()))
		file, err := os.Open(path)
		if err != nil {
			continue
		}
		header, err := subtree.ReadPlanHeader(file)
		_ = file.Close() // nothing was written
		if err != nil || !slices.Equal(header.Flags, flags) {
			continue
		}
		fmt.Fprintf(out, "The %s of %s is unfinished. Delete its plan, or review and finish it "+
			"with:\n  %s\n", header.Operation, header.Saved.Local().Format(time.RFC3339),
			resumeCommand(path, flags...))
		listed++
		if listed == maxListedPlans {
			return
		}
	}
}
