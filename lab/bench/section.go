package main

import (
	"fmt"
	"os"
	"strings"
)

// marks are the two lines that delimit a generated section of a document.
type marks struct{ begin, end string }

func marksNamed(name string) marks {
	return marks{"<!-- " + name + ": begin -->", "<!-- " + name + ": end -->"}
}

// replace puts body between the marks of doc.
func (m marks) replace(doc, body string) (string, error) {
	before, rest, found := strings.Cut(doc, m.begin)
	_, after, found2 := strings.Cut(rest, m.end)
	if !found || !found2 {
		return "", fmt.Errorf("the document must contain the lines %q and %q, in this order",
			m.begin, m.end)
	}
	return before + m.begin + "\n" + strings.TrimSpace(body) + "\n" + m.end + after, nil
}

// writeSection rewrites a generated part of a file.
func writeSection(path string, m marks, body string) error {
	doc, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("failed to write the report: %w", err)
	}
	text, err := m.replace(string(doc), body)
	if err != nil {
		return fmt.Errorf("failed to write the report to %s: %w", path, err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		return fmt.Errorf("failed to write the report: %w", err)
	}
	return nil
}
