package runner

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/kvorum/kvorum/internal/hammer/report"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// reportFile is the path of the HTML report, or "" for no report.
type reportFile string

// reportMode is the mode of a new report file, before the umask.
const reportMode = 0o644

// openReport checks that --report is writable, so that the command fails before the load instead of
// after it. It does not modify an existing file.
func (f *Flags) openReport() (reportFile, error) {
	if f.report == "" {
		return "", nil
	}
	file, err := os.OpenFile(f.report, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = os.OpenFile(f.report, os.O_WRONLY|os.O_CREATE|os.O_EXCL, reportMode)
		if err == nil {
			defer os.Remove(f.report)
		}
	}
	if err != nil {
		return "", usage.Errorf("--report: %w", err)
	}
	return reportFile(f.report), file.Close()
}

// write replaces the file with the report, atomically where possible.
func (p reportFile) write(r *Result) error {
	if p == "" {
		return nil
	}
	var page bytes.Buffer
	if err := report.Write(&page, r); err != nil {
		return fmt.Errorf("failed to write the report: %w", err)
	}
	if err := osfile.WriteOutput(string(p), page.Bytes(), reportMode); err != nil {
		return fmt.Errorf("failed to write the report: %w", err)
	}
	return nil
}
