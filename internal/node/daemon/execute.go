package daemon

import (
	"os"
	"os/exec"

	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/secret"
)

// execute replaces this process with a new run of the program, with the original arguments. It
// returns only on failure, which on Windows is always.
func execute(environment []string) error {
	program, err := ownPath()
	if err != nil {
		return err
	}
	return procgroup.Exec(program, secret.OriginalArguments(), environment)
}

// ownPath returns the path of this executable. It prefers the path by which the program was
// invoked, because that determines the process name.
func ownPath() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	called, err := exec.LookPath(os.Args[0])
	if err != nil {
		return self, nil
	}
	a, errA := os.Stat(called)
	b, errB := os.Stat(self)
	if errA == nil && errB == nil && os.SameFile(a, b) {
		return called, nil
	}
	return self, nil
}
