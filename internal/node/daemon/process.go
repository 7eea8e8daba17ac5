package daemon

import (
	"os"
	"runtime/debug"
)

// AbortOnPanic makes a panic or an out-of-memory error terminate the process with SIGABRT. By
// default, Go exits with status 2, which is also the status of a usage error, after which a
// supervisor does not restart the member.
func AbortOnPanic() {
	if os.Getenv("GOTRACEBACK") == "" {
		debug.SetTraceback("crash")
	}
}
