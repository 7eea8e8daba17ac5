package preflight

import (
	"fmt"
	"io"
	"slices"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Result is the outcome of one check.
type Result string

// The results, in order of increasing severity.
const (
	OK        Result = "ok"
	Warning   Result = "warning"
	Unchecked Result = "unchecked"
	Failed    Result = "failed"
)

var bySeverity = []Result{OK, Warning, Unchecked, Failed}

// Finding is the outcome of one check, with an explanation.
type Finding struct {
	Check  string `json:"check"`
	Result Result `json:"result"`
	Detail string `json:"detail"`
}

// Findings lists findings in the order of the checks.
type Findings []Finding

// Add appends a finding.
func (f *Findings) Add(check string, r Result, format string, args ...any) {
	*f = append(*f, Finding{check, r, textutil.OneLine(fmt.Sprintf(format, args...))})
}

// Worst returns the most severe result, or OK if there are no findings.
func (f Findings) Worst() Result {
	worst := 0
	for _, one := range f {
		worst = max(worst, slices.Index(bySeverity, one.Result))
	}
	return bySeverity[worst]
}

// Print prints the findings as a table.
func (f Findings) Print(out io.Writer) {
	var t terminal.Table
	t.Add("CHECK", "RESULT", "DETAIL")
	for _, one := range f {
		t.Add(one.Check, string(one.Result), one.Detail)
	}
	t.Print(out)
}
