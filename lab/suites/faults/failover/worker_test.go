//go:build unix

package failover

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client/fence"
)

// workerVariable, if set, makes the test binary run as the leader's worker in that directory.
const workerVariable = "KVORUM_FAILOVER_WORKER"

func TestMain(m *testing.M) {
	if dir := os.Getenv(workerVariable); dir != "" {
		if err := work(dir); err != nil {
			fmt.Fprintln(os.Stderr, "worker:", err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// Files in the workers' directory.
const (
	lockFile    = "alone"   // locked by the running worker
	guardFile   = "guard"   // the fencing guard
	journalFile = "journal" // one line per completed or rejected operation
)

// work performs operations until it receives SIGTERM. Each operation writes the line "did TOKEN
// PID" while holding the fencing guard.
func work(dir string) error {
	token, err := strconv.ParseInt(os.Getenv("KVORUM_ELECTOR_TOKEN"), 10, 64)
	if err != nil {
		return err
	}
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM)
	note := func(what string) error {
		f, err := os.OpenFile(filepath.Join(dir, journalFile),
			os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(f, "%s %d %d\n", what, token, os.Getpid())
		return errors.Join(err, f.Close())
	}
	alone, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer alone.Close()
	if err := syscall.Flock(int(alone.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if err := note("overlap"); err != nil { // another worker is running
			return err
		}
	}
	for {
		guard, err := fence.Lock(filepath.Join(dir, guardFile), token)
		switch {
		case errors.Is(err, fence.ErrOld):
			err = note("refused")
		case err == nil:
			err = errors.Join(note("did"), guard.Unlock())
		}
		if err != nil {
			return err
		}
		select {
		case <-end:
			return nil
		case <-time.After(10 * time.Millisecond):
		}
	}
}
