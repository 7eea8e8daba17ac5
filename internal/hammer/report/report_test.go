package report

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// TestReportIsSelfContained checks that markup in the result is escaped, and that the page loads no
// external resources.
func TestReportIsSelfContained(t *testing.T) {
	evil := map[string]string{"error": "</script><script>alert(1)</script><!-- \u2028"}
	var b bytes.Buffer
	if err := Write(&b, evil); err != nil {
		t.Fatal(err)
	}
	page := b.String()
	if n := strings.Count(page, "</script>"); n != 2 {
		t.Errorf("%d closing script tags, want 2", n)
	}
	if found := regexp.MustCompile(`(src|href)="[^d#]|url\(|@import|https?://`).
		FindString(page); found != "" {
		t.Errorf("the page references an external resource: %s", found)
	}
	_, data, _ := strings.Cut(page, `id="result">`)
	data, _, _ = strings.Cut(data, "</script>")
	var got map[string]string
	if err := json.Unmarshal([]byte(data), &got); err != nil || got["error"] != evil["error"] {
		t.Errorf("the result came back as %q, %v", got, err)
	}
}
