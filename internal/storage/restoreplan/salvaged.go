package restoreplan

import (
	"fmt"
	"io"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Salvaged lists what a Salvage has lost or may have lost. Keys are quoted as in Go, because they
// need not be text.
type Salvaged struct {
	Files []string `json:"corrupt_files"`
	// Lost lists the keys whose current values are unreadable. They are absent from the result.
	Lost []string `json:"lost_keys"`
	// Uncertain is the last revision at which a key of unknown name may have changed, or 0.
	// Doubtful lists the keys that have not been written since.
	Uncertain int64    `json:"uncertain_revision,omitempty"`
	Doubtful  []string `json:"possibly_outdated_keys"`
	Notes     []string `json:"notes,omitempty"`
}

// maxPrintedKeys limits each list of keys in a printed plan.
const maxPrintedKeys = 50

// Print prints the losses of the named store. It prints nothing if s is nil.
func (s *Salvaged) Print(out io.Writer, name string) {
	if s == nil {
		return
	}
	list := func(keys []string) {
		for _, key := range keys[:min(len(keys), maxPrintedKeys)] {
			fmt.Fprintf(out, "    %s\n", key)
		}
		if more := len(keys) - maxPrintedKeys; more > 0 {
			fmt.Fprintf(out, "    and %d more, which -o json lists\n", more)
		}
	}
	fmt.Fprintf(out, "- %s is salvaged from corrupt files.\n", name)
	if len(s.Files) > 0 {
		fmt.Fprintf(out, "- Unreadable in part or in full: %s.\n", strings.Join(s.Files, ", "))
	}
	if len(s.Lost) > 0 {
		fmt.Fprintf(out, "- LOST, and left out: %s.\n", textutil.Pluralize(len(s.Lost), "key"))
		list(s.Lost)
	}
	if s.Uncertain > 0 {
		fmt.Fprintf(out, "- MAY BE LOST: changes to unknown keys. Keys may be missing, and %s "+
			"with a mod revision up to %d may be outdated or deleted.\n",
			textutil.Pluralize(len(s.Doubtful), "key"), s.Uncertain)
		list(s.Doubtful)
	} else if len(s.Lost) == 0 {
		fmt.Fprintln(out, "- No current value is lost.")
	}
	for _, note := range s.Notes {
		fmt.Fprintf(out, "- %s\n", note)
	}
}
