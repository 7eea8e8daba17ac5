package host

import (
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/logqueue"
)

// errForcedExit is returned by Run after a second signal.
var errForcedExit = errors.New("received a second signal; exiting without a graceful shutdown " +
	"(acknowledged writes are safe in the Raft log)")

// repeatedSignalWindow is the time within which further signals count as the first one. GNU timeout
// and some supervisors signal both the process and its process group.
const repeatedSignalWindow = 500 * time.Millisecond

// Run opens a member and blocks until it stops or the process receives SIGINT or SIGTERM. It
// returns nil after a clean shutdown on a signal, and if the member is removed from its group while
// it runs.
//
// A shutdown waits for the state machine. If that hangs, a second signal makes Run return an error
// immediately. The member is then not closed, and the process must exit.
//
// Run records the name of the main package in DataDir/ID.program, and fails if it finds the data of
// another program. Nor does it join the group of another program, except as a learner.
func Run(cfg Config) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	open := func() (*Member, error) { return openAs(runningProgram(), cfg) }
	cfg.Logger = cfg.withDefaults().Logger
	defer logqueue.Flush(cfg.Logger)
	return runUntilSignal(cfg.Logger, signals, open)
}

func runUntilSignal(
	log *slog.Logger, signals <-chan os.Signal, open func() (*Member, error),
) error {
	stop, result := make(chan struct{}), make(chan error, 1)
	go func() { // open can hang too, in Restore
		m, err := open()
		if err != nil {
			result <- err
			return
		}
		select {
		case <-stop:
		case <-m.Done():
		}
		if err = m.Close(); errors.Is(err, ErrRemoved) {
			log.Info("this member was removed from its group; stopping")
			err = nil
		}
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case s := <-signals:
		log.Info("shutting down; send the signal again to exit immediately", "signal", s.String())
		close(stop)
	}
	for first := time.Now(); ; {
		select {
		case err := <-result:
			return err
		case <-signals:
			if time.Since(first) >= repeatedSignalWindow {
				return errForcedExit
			}
		}
	}
}
