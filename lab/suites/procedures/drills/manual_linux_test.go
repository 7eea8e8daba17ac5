package drills

import (
	_ "embed"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

const operationsDir = "../../../../docs/operations"

//go:embed manual.txt
var manualText string

func TestEveryProcedureOfTheManualIsListed(t *testing.T) {
	sections := manualSections(t)
	for line := range strings.Lines(manualText) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0] == "#" {
			continue
		}
		section, test := fields[0], fields[1]
		if _, exists := sections[section]; !exists {
			t.Errorf("manual.txt lists %s, which does not exist", section)
		}
		delete(sections, section)
		isDrill := slices.ContainsFunc(procedures, func(p procedure) bool { return p.name == test })
		_, err := os.Stat("../../../../" + test)
		if err != nil && !isDrill && test != "setup" && test != "none:" {
			t.Errorf("%s: %s is neither a drill nor a path", section, test)
		}
	}
	for section, hasSteps := range sections {
		if hasSteps {
			t.Errorf("%s has steps or commands: add a drill, and list it in manual.txt", section)
		}
	}
}

// manualSections reports for each section of the operations manual whether it has numbered steps or
// commands.
func manualSections(t *testing.T) map[string]bool {
	heading, steps := regexp.MustCompile(`\n##+ `), regexp.MustCompile("\n1\\. |```sh")
	punctuation := regexp.MustCompile(`[^a-z0-9 -]`)
	sections := make(map[string]bool)
	for _, page := range manualPages(t) {
		text, err := os.ReadFile(filepath.Join(operationsDir, page))
		harness.Must(t, err)
		for _, section := range heading.Split(string(text), -1)[1:] {
			title, _, _ := strings.Cut(strings.ToLower(section), "\n")
			anchor := strings.ReplaceAll(punctuation.ReplaceAllString(title, ""), " ", "-")
			sections[page+"#"+anchor] = steps.MatchString(section)
		}
	}
	return sections
}

// manualPages returns the pages that have procedures, relative to operationsDir.
func manualPages(t *testing.T) []string {
	pages := []string{"../reference/tls.md"}
	for _, pattern := range []string{"*.md", "*/*.md"} {
		found, err := fs.Glob(os.DirFS(operationsDir), pattern)
		harness.Must(t, err)
		pages = append(pages, found...)
	}
	return pages
}
