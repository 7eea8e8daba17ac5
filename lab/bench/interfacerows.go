package main

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
)

//go:embed interfaces.txt
var interfacesText string

// Sections of interfaces.txt.
const (
	storeSection, clusterSection, authSection = "[store]", "[cluster]", "[auth]"
	aloneSection, omittedSection              = "[alone]", "[omitted]"
)

// previousTime is the action that takes its time from the previous step.
const previousTime = "^"

var timedSections = []string{storeSection, clusterSection, authSection, aloneSection}

// interfaceTable is the content of interfaces.txt, whose header describes the syntax.
type interfaceTable struct {
	scripts map[string][]script // by section
	omitted []string            // commands of etcdctl and etcdutl
}

// script is a scenario: steps that are repeated together.
type script []scriptStep

// scriptStep is one line of a script.
type scriptStep struct {
	// row is empty if the step is not timed.
	row string
	// bulk is set if the work is proportional to the store, and cumulative if the time includes
	// that of the previous step.
	bulk, cumulative bool
	actions          map[string]string // by system
	checks           []string
}

// mustParseInterfaces panics at a syntax error, because the text is part of the program.
func mustParseInterfaces(text string) interfaceTable {
	t := interfaceTable{scripts: map[string][]script{}}
	var section string
	for line := range strings.SplitSeq(strings.ReplaceAll(text, "\n  |", " |"), "\n") {
		cells := strings.Split(line, " | ")
		hasPeer := section != aloneSection && section != omittedSection
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			section = line
		case len(cells) < 2 || (len(cells) < 3 && hasPeer):
			panic("interfaces.txt: a column is missing: " + line)
		case section == omittedSection:
			t.omitted = append(t.omitted, cells[0])
		default:
			scripts := t.scripts[section]
			if line[0] != '&' && line[0] != '+' {
				scripts = append(scripts, nil)
			}
			last := len(scripts) - 1
			scripts[last] = append(scripts[last], parseStep(cells, section))
			t.scripts[section] = scripts
		}
	}
	return t
}

func parseStep(cells []string, section string) scriptStep {
	step := scriptStep{
		row:        strings.Trim(cells[0], "&+-* "),
		bulk:       strings.HasSuffix(cells[0], "*"),
		cumulative: strings.HasPrefix(cells[0], "+"),
		actions:    map[string]string{kvorumName: cells[1]},
		checks:     cells[2:],
	}
	if section == aloneSection {
		return step
	}
	step.actions[etcdName], step.checks = cells[2], cells[3:]
	if cells[2] == "=" {
		step.actions[etcdName] = strings.Replace(cells[1], "kvorumctl ", "etcdctl ", 1)
	}
	return step
}

// shortCommands is the pattern that selects the rows for which isShortCommand holds.
const shortCommands = "short-commands"

// isShortCommand reports whether the step compares kvorumctl with etcdctl, and takes a time that
// does not depend on the size of the store.
func (s scriptStep) isShortCommand() bool {
	runs := func(system, program string) bool {
		return strings.HasPrefix(strings.TrimPrefix(s.actions[system], untilWord+" "), program+" ")
	}
	return !s.bulk && runs(kvorumName, "kvorumctl") && runs(etcdName, "etcdctl")
}

// selected reports whether the step is timed and matches one of the patterns, if there are any.
func (s scriptStep) selected(patterns []string) bool {
	matches := func(pattern string) bool {
		matched, _ := path.Match(pattern, s.row) // A malformed pattern matches no row.
		return matched || pattern == shortCommands && s.isShortCommand()
	}
	return s.row != "" && (patterns == nil || slices.ContainsFunc(patterns, matches))
}

// countRows returns the number of selected steps.
func (s script) countRows(patterns []string) (count int) {
	for _, step := range s {
		if step.selected(patterns) {
			count++
		}
	}
	return count
}

// selects reports whether the patterns select a row of one of the sections.
func (t interfaceTable) selects(patterns []string, sections ...string) bool {
	return slices.ContainsFunc(sections, func(section string) bool {
		return slices.ContainsFunc(t.scripts[section], func(s script) bool {
			return s.countRows(patterns) > 0
		})
	})
}

// commandLister returns the subcommands of a command such as "etcdctl lease".
type commandLister func(command string) ([]string, error)

// uncovered returns the commands at or below command that have neither a row nor a reason.
func (t interfaceTable) uncovered(command string, list commandLister) (missing []string, _ error) {
	if slices.Contains(t.omitted, command) {
		return nil, nil
	}
	children, err := list(command)
	if err != nil {
		return nil, err
	}
	if len(children) == 0 && !t.times(command) {
		return []string{command}, nil
	}
	for _, child := range children {
		below, err := t.uncovered(command+" "+child, list)
		if err != nil {
			return nil, err
		}
		missing = append(missing, below...)
	}
	return missing, nil
}

// times reports whether a row runs the command on etcd's side.
func (t interfaceTable) times(command string) bool {
	for _, scripts := range t.scripts {
		for _, step := range slices.Concat(scripts...) {
			action := strings.TrimPrefix(step.actions[etcdName], untilWord+" ")
			if step.row != "" && strings.HasPrefix(action+" ", command+" ") {
				return true
			}
		}
	}
	return false
}

// listFromHelp reads the subcommands from the help of the programs.
func listFromHelp(ctx context.Context, programs map[string]string) commandLister {
	return func(command string) ([]string, error) {
		words := strings.Fields(command + " --help")
		help, err := exec.CommandContext(ctx, programs[words[0]], words[1:]...).Output()
		if err != nil {
			return nil, fmt.Errorf("%s --help: %w", command, err)
		}
		return subcommandsIn(string(help)), nil
	}
}

// subcommandsIn returns the first word of each line below a heading such as "Utility commands".
func subcommandsIn(help string) (names []string) {
	for paragraph := range strings.SplitSeq(help, "\n\n") {
		heading, body, _ := strings.Cut(strings.TrimSpace(paragraph), "\n")
		if !strings.HasSuffix(strings.ToLower(strings.TrimSuffix(heading, ":")), " commands") {
			continue
		}
		for line := range strings.Lines(body) {
			names = append(names, strings.Fields(line)[0])
		}
	}
	return names
}
