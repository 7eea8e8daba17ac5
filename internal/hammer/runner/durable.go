package runner

import (
	"fmt"
	"io"
	"strings"
)

// notDurable returns a warning that names the members that never synced their log, which inflates
// the results. It returns "" if there are none.
func (r *Run) notDurable() string {
	var names []string
	for _, p := range r.Processes {
		if p.Unsynced {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("NOT durable: %s wrote to the log and never synced it, as with "+
		"--unsafe-no-fsync", strings.Join(names, ", "))
}

// printNotDurable prints the durability warning once per system.
func (r *Result) printNotDurable(out io.Writer) {
	printed := map[string]bool{}
	for _, run := range r.Runs {
		if run.NotDurable == "" || printed[run.System] {
			continue
		}
		printed[run.System] = true
		if run.System != "" {
			fmt.Fprintf(out, "%s is ", run.System)
		}
		fmt.Fprintln(out, run.NotDurable)
	}
}
