package migration

import (
	"fmt"
	"io"
	"slices"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Verdict is the outcome of one check.
type Verdict string

// The results, in order of increasing severity.
const (
	OK        Verdict = "ok"
	Warning   Verdict = "warning"
	Unchecked Verdict = "unchecked"
	Failed    Verdict = "failed"
)

var bySeverity = []Verdict{OK, Warning, Unchecked, Failed}

// Finding is the outcome of one check, with an explanation.
type Finding struct {
	Check  string  `json:"check"`
	Result Verdict `json:"result"`
	Detail string  `json:"detail"`
}

// Findings lists findings in the order of the checks.
type Findings []Finding

// Add appends a finding.
func (f *Findings) Add(check string, r Verdict, format string, args ...any) {
	*f = append(*f, Finding{check, r, textutil.OneLine(fmt.Sprintf(format, args...))})
}

// Worst returns the most severe result, or OK if there are no findings.
func (f Findings) Worst() Verdict {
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
