package main

import (
	"errors"
	"testing"
)

func TestParseToolReport(t *testing.T) {
	const report = "Summary:\n  Requests/sec:\t1234.5000\n\nLatency distribution:\n" +
		"  95% in 0.1250 secs.\n  99% in 0.2500 secs.\n  99.9% in 0.5000 secs.\n"
	if got, err := parseToolReport(report); err != nil || got != (toolReport{1234.5, 250}) {
		t.Errorf("got %+v, %v", got, err)
	}
	_, err := parseToolReport(report + "\nError distribution:\n  [3]\ttoo many requests\n")
	if !errors.Is(err, errFailedRequests) {
		t.Errorf("a report with failed requests: %v", err)
	}
	if _, err := parseToolReport(""); err == nil {
		t.Error("an empty report was accepted")
	}
}
