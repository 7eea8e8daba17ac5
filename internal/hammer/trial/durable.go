package trial

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// notDurable names the members that were fast because they kept nothing safe; "" if none
// is known to.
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

// printNotDurable says it again below the ratios of a comparison.
func (r *Result) printNotDurable(out io.Writer) {
	for _, system := range []string{"A", "B"} {
		if i := slices.IndexFunc(r.Runs, func(run *Run) bool {
			return run.System == system && run.NotDurable != ""
		}); i >= 0 {
			fmt.Fprintf(out, "%s is %s\n", system, r.Runs[i].NotDurable)
		}
	}
}
