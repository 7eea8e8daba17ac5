package cli_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

func TestReportIsOneLine(t *testing.T) {
	var b bytes.Buffer
	if status := cmdutil.Report(&b, fmt.Errorf("first\nsecond\r\nthird")); status != cmdutil.ExitFailure ||
		b.String() != "kvorum: first; second; third\n" {
		t.Fatalf("status %d, %q", status, b.String())
	}
}
