package host

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/host/internal/storage"
)

// hangingLog is a state machine whose Apply blocks until released is closed.
type hangingLog struct {
	echo
	released chan struct{}
}

func (h *hangingLog) Apply([]byte) ([]byte, error) {
	<-h.released
	return nil, nil
}

func TestSecondSignalEndsRun(t *testing.T) {
	for name, want := range map[string]error{"hangs": errForcedExit, "recovers": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				state := &hangingLog{released: make(chan struct{})}
				cfg := Config{
					ID: "a", Bootstrap: true, State: InMemory(state), FS: vfs.NewMem(),
					Listener: bufconn.Listen(1), Logger: slog.New(slog.DiscardHandler),
				}
				cfg.Limits.SegmentBytes = 256 << 10
				m, err := Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer m.Close()
				go func() { _, _ = m.Propose(t.Context(), nil) }()
				synctest.Wait()
				signals, result := make(chan os.Signal), make(chan error, 1)
				open := func() (*Member, error) { return m, nil }
				go func() { result <- runUntilSignal(cfg.Logger, signals, open) }()
				signals <- os.Interrupt
				signals <- os.Interrupt // the same one, sent to the process group
				if synctest.Wait(); len(result) > 0 || m.IsLeader() {
					t.Error("the first signal did not begin a graceful shutdown")
				}
				if want == nil {
					close(state.released)
				} else {
					defer close(state.released)
					time.Sleep(repeatedSignalWindow)
					signals <- os.Interrupt
				}
				if err := <-result; !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			})
		})
	}
}

func TestFatalPanicIsNotContained(t *testing.T) {
	defer func() {
		if _, ok := recover().(storage.FatalPanic); !ok {
			t.Error("a disk error during a query did not end the process")
		}
	}()
	var err error
	defer new(panicGuard).contain(t.Context(), "query", &err)
	panic(storage.FatalPanic("corrupt file"))
}
