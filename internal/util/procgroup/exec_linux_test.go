package procgroup

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
)

// execStageVariable selects the role of a copy of the test binary.
const execStageVariable = "KVORUM_PROGRAM_TEST_EXEC"

func TestExecKeepsTheParentDeathSignal(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	switch os.Getenv(execStageVariable) {
	case "before":
		t.Setenv(execStageVariable, "after")
		failed := make(chan error)
		var run func()
		run = func() {
			runtime.LockOSThread()
			if syscall.Gettid() == os.Getpid() {
				go run()
				select {} // occupy the main thread
			}
			failed <- Exec(self, os.Args, os.Environ())
		}
		go run()
		t.Fatal(<-failed)
	case "after":
		if got := syscall.Signal(parentDeathSignal); got != syscall.SIGKILL {
			t.Errorf("the parent-death signal after exec is %d", got)
		}
	default:
		cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
		cmd.Env, cmd.SysProcAttr = append(os.Environ(), execStageVariable+"=before"), DieWithParent()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
}
