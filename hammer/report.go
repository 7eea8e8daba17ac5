package hammer

import (
	"io"

	"github.com/kvorum/kvorum/internal/hammer/report"
)

// WriteReport writes a self-contained HTML report with the given title. It shows the results over
// time, the slow periods and the full latency histogram.
func (r *Result) WriteReport(w io.Writer, title string) error {
	return report.Write(w, map[string]any{"title": title, "runs": []*Result{r}})
}
