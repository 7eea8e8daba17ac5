package store

import (
	"errors"
	"fmt"
	"io/fs"
)

// pebbleLogger logs Pebble's informational messages at debug level and its errors as warnings. It
// passes fatal errors to Options.Fatal.
type pebbleLogger struct{ o Options }

func (l pebbleLogger) Infof(format string, args ...any) {
	l.o.Logger.Debug("pebble: " + fmt.Sprintf(format, args...))
}
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.o.Logger.Warn("pebble: " + fmt.Sprintf(format, args...))
}

// Fatalf must not return, because Pebble would continue as if the failed operation had succeeded.
// A missing file counts as corruption.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	err := fmt.Errorf("fatal error in database %s: %s", l.o.Dir, fmt.Sprintf(format, args...))
	for _, arg := range args {
		if cause, ok := arg.(error); ok && errors.Is(cause, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	l.o.Fatal(err)
	panic(err)
}
