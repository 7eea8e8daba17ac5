package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Files that hold the published results, relative to the repository. Each release measures both
// again. The results of the other parts are only printed, so that they cannot become outdated.
const (
	headlineFile   = "lab/bench/results/headline.json"
	interfacesFile = "lab/bench/results/interfaces.json"
)

// results holds the results of the production benchmark.
type results struct {
	Facts facts `json:"facts,omitzero"`
	// Origins replaces Facts in headlineFile, and has the facts of each commit.
	Origins map[string]facts `json:"origins,omitempty"`
	Lines   []line           `json:"lines"`
	// file is one of the files above. Each can come from a different machine.
	file string
	// unfinished holds the parts that are running or have failed. They replace only the stored
	// lines that they have measured.
	unfinished map[string]bool
}

// line is one line of the published table.
type line struct {
	// Part and Commit are set by session.record.
	Part   string `json:"part"`
	Commit string `json:"kvorum_commit"`
	// Condition describes the workload, and Metric the value and its unit.
	Condition string `json:"condition"`
	Metric    string `json:"metric"`
	// Format is the fmt verb for the values.
	Format string `json:"format"`
	// Values holds each system's value for each run. The table shows the median.
	Values map[string][]float64 `json:"values"`
	// AtLeast and AtMost, unless zero, bound the ratio of Kvorum's median to etcd's. With Absolute,
	// they bound Kvorum's median itself.
	AtLeast  float64 `json:"at_least,omitempty"`
	AtMost   float64 `json:"at_most,omitempty"`
	Absolute bool    `json:"absolute,omitempty"`
}

// median returns a system's median, if the system was measured.
func (l line) median(system string) (float64, bool) {
	if len(l.Values[system]) == 0 {
		return 0, false
	}
	return median(l.Values[system]), true
}

// ratio returns the ratio of Kvorum's median to etcd's, if it is defined.
func (l line) ratio() (float64, bool) {
	kvorum, measured := l.median(kvorumName)
	etcd, _ := l.median(etcdName)
	return kvorum / etcd, measured && etcd != 0
}

// check compares a line with its target. checked is false without a target, or if a required value
// was not measured.
func (l line) check() (met, checked bool) {
	value, known := l.ratio()
	if l.Absolute {
		value, known = l.median(kvorumName)
	}
	met = value >= l.AtLeast && (l.AtMost == 0 || value <= l.AtMost)
	return met, known && (l.AtLeast != 0 || l.AtMost != 0)
}

// missed reports whether a line has a target and misses it.
func (l line) missed() bool {
	met, checked := l.check()
	return checked && !met
}

func (r results) empty() bool { return len(r.Lines) == 0 }

// readResults reads the stored results. They are empty if the file does not exist.
func readResults(repo, file string) (r results, err error) {
	r.file = file
	text, err := os.ReadFile(filepath.Join(repo, file))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("failed to read %s: %w", file, err)
	}
	return r, nil
}

// over returns the headline results r with the parts of old that r does not have.
func (r results) over(old results) results {
	all := results{Lines: slices.Clone(r.Lines), file: r.file}
	for _, o := range old.Lines {
		replaces := func(l line) bool {
			return l.Part == o.Part &&
				(!r.unfinished[l.Part] || l.Condition == o.Condition && l.Metric == o.Metric)
		}
		if !slices.ContainsFunc(r.Lines, replaces) {
			all.Lines = append(all.Lines, o)
		}
	}
	sortByPart(all.Lines)
	all.Origins = originsOf(all.Lines, r.Facts, old.Origins)
	return all
}

func sortByPart(lines []line) {
	order := headlineParts()
	place := func(l line) int {
		return slices.IndexFunc(order, func(p part) bool { return p.name == l.Part })
	}
	slices.SortStableFunc(lines, func(a, b line) int { return place(a) - place(b) })
}

// section is a generated part of a document.
type section struct {
	path  string // relative to the repository
	marks marks
	text  string
}

// sections returns the generated parts of the documents.
func (r results) sections() []section {
	if r.file == headlineFile {
		return r.headlineSections()
	}
	return []section{{"lab/bench/RESULTS.md", marksNamed(interfacesName), r.full()}}
}

// publish stores the results and updates the documents.
func (r results) publish(repo string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("failed to encode the results: %w", err)
	}
	// An interruption must not leave a partial file.
	path := filepath.Join(repo, r.file)
	if err = os.WriteFile(path+".new", append(text, '\n'), 0o644); err == nil {
		err = os.Rename(path+".new", path)
	}
	for _, s := range r.sections() {
		err = errors.Join(err, writeSection(filepath.Join(repo, s.path), s.marks, s.text))
	}
	return err
}
