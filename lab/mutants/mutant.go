package mutants

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

//go:embed patches/*.txt
var patchFiles embed.FS

// Mutant is a deliberate bug.
type Mutant struct {
	Name string
	// Rule is the invariant that the bug violates, or "".
	Rule string
	// Bug describes the bug.
	Bug    string
	Checks []Check

	patches []patch
	// selector is the value of Variable that selects the mutant.
	selector string
}

// Kind is a way to catch a mutant. The package comment describes each.
type Kind string

// The kinds of checks.
const (
	Test       Kind = "test"
	Sim        Kind = "sim"
	Search     Kind = "search"
	Hammer     Kind = "hammer"
	Robustness Kind = "robustness"
	// budgeted is the check of a generated mutant.
	budgeted Kind = "tests"
)

// Kinds has the kinds of checks that the list can name.
var Kinds = []Kind{Test, Sim, Search, Hammer, Robustness}

// Check is something that must catch a mutant.
type Check struct {
	Kind Kind
	Args []string

	seed string // that has caught the mutant before, or ""
	rare bool
}

// List returns all mutants that were written for a bug, as opposed to generated.
func List() (all []Mutant, err error) {
	files, err := fs.Glob(patchFiles, "patches/*.txt")
	for _, file := range files {
		text, err := patchFiles.ReadFile(file)
		if err == nil {
			all, err = appendParsed(all, string(text))
		}
		if err != nil {
			return nil, fmt.Errorf("lab/mutants/%s: %w", file, err)
		}
	}
	return all, err
}

// appendParsed appends the mutants of one file.
func appendParsed(all []Mutant, text string) ([]Mutant, error) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		var m Mutant
		for line := range strings.Lines(paragraph) {
			if err := m.parseLine(strings.TrimSuffix(line, "\n")); err != nil {
				return nil, fmt.Errorf("invalid line %q: %w", strings.TrimSpace(line), err)
			}
		}
		switch {
		case m.Name == "": // only comments
		case m.Bug == "" || len(m.Checks) == 0 || len(m.patches) == 0:
			return nil, fmt.Errorf("mutant %s requires a bug, a check and a patch", m.Name)
		case slices.ContainsFunc(all, func(other Mutant) bool { return other.Name == m.Name }):
			return nil, fmt.Errorf("two mutants are named %s: rename one", m.Name)
		default:
			all = append(all, m)
		}
	}
	return all, nil
}

func (m *Mutant) parseLine(line string) error {
	key, value, _ := strings.Cut(line, " ")
	kind, words := Kind(strings.TrimSuffix(key, ":")), strings.Fields(value)
	lastCheck, lastPatch := len(m.Checks)-1, len(m.patches)-1
	switch {
	case key == "#":
	case (key == "mutant:") != (m.Name == ""):
		return errors.New(`a paragraph must start with "mutant:", and have only one`)
	case key == "mutant:":
		m.Name, m.selector = value, value
	case key == "rule:":
		m.Rule = value
	case key == "bug:":
		m.Bug = value
	case (kind == Test || kind == Robustness) && len(words) != 2:
		return errors.New("expected two arguments")
	case slices.Contains(Kinds, kind) && len(words) > 0:
		m.Checks = append(m.Checks, Check{Kind: kind, Args: words})
	case key == "seed:" && lastCheck >= 0:
		m.Checks[lastCheck].seed = value
	case key == "rare:" && lastCheck >= 0:
		m.Checks[lastCheck].rare = true
	case key == "file:":
		m.patches = append(m.patches, patch{file: value})
	case key == "-" && lastPatch >= 0:
		m.patches[lastPatch].old = append(m.patches[lastPatch].old, value)
	case key == "+" && lastPatch >= 0:
		m.patches[lastPatch].new = append(m.patches[lastPatch].new, value)
	default:
		return errors.New(`see "go doc ./mutants" for the format`)
	}
	return nil
}
