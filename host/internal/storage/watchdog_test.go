package storage

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// TestApplyWatchdog checks the log messages for an Apply that blocks or panics.
func TestApplyWatchdog(t *testing.T) {
	var log bytes.Buffer
	a := &Watchdog{log: slog.New(slog.NewTextHandler(&log, nil))}
	a.run(7, func() ([]byte, error) {
		a.check()
		if log.Len() > 0 {
			t.Errorf("after the first check: %s", &log)
		}
		a.check()
		return nil, nil
	})
	if got := log.String(); !strings.Contains(got, "has not returned") ||
		!strings.Contains(got, "index=7") {
		t.Errorf("after the second: %q", got)
	}
	log.Reset()
	a.check()
	a.check()
	if log.Len() > 0 {
		t.Errorf("after Apply returned: %s", &log)
	}
	func() {
		defer func() {
			if got := recover(); got != "oh" {
				t.Errorf("the panic became %v", got)
			}
		}()
		a.run(8, func() ([]byte, error) { panic("oh") })
	}()
	if got := log.String(); !strings.Contains(got, "Apply panicked") ||
		!strings.Contains(got, "index=8") {
		t.Errorf("after a panic: %q", got)
	}
}
