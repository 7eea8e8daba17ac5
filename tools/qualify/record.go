package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

const (
	recordFile = "testdata/qualification.json"
	// tempFile is renamed to recordFile, so that a kill or a full disk cannot truncate the record.
	tempFile = recordFile + ".tmp"
)

// record is the qualification of one commit.
type record struct {
	// Commit is the commit on which the first step ran.
	Commit string `json:"commit"`
	// Fixes lists the later changes of the code, oldest first.
	Fixes []fix `json:"fixes,omitempty"`
	// Steps has the last result of each step that has run, by name.
	Steps map[string]result `json:"steps"`
}

// fix is a series of commits that followed some of the steps.
type fix struct {
	Commit   string   `json:"commit"` // the last of the series
	Subjects []string `json:"subjects"`
	// Repeated names the steps whose results the fix has invalidated.
	Repeated []string `json:"repeated"`
}

// result has the facts about one run of a step. They contain no text from its output but the names
// of tests, because the output has the paths of the machine. See verdict for their meaning.
type result struct {
	Command string `json:"command"`
	Commit  string `json:"commit"`
	Date    string `json:"date"`
	Machine string `json:"machine"`
	Seconds int    `json:"seconds"`
	Status  int    `json:"exitStatus"`
	// Counts has the step's measures, by unit.
	Counts  map[string]int `json:"counts"`
	Failed  []string       `json:"failedTests,omitempty"`
	Skipped []string       `json:"skippedTests,omitempty"`
	// Cause explains a failure that is not fixed. It is the only field that is edited by hand.
	Cause string `json:"cause,omitempty"`
}

// tested returns the commit on which the remaining steps run.
func (r *record) tested() string {
	if len(r.Fixes) == 0 {
		return r.Commit
	}
	return r.Fixes[len(r.Fixes)-1].Commit
}

// addFix moves the record to a later commit, and discards the results of the affected steps.
func (r *record) addFix(commit string, subjects []string, affected []step) {
	f := fix{Commit: commit, Subjects: subjects, Repeated: []string{}}
	for _, s := range affected {
		if _, ran := r.Steps[s.name]; ran {
			f.Repeated = append(f.Repeated, s.name)
			delete(r.Steps, s.name)
		}
	}
	r.Fixes = append(r.Fixes, f)
}

// load returns the record, which is empty if there is no file.
func (c checkout) load() (*record, error) {
	r := &record{Steps: make(map[string]result)}
	data, err := os.ReadFile(c.path(recordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = r.decode(data)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", recordFile, err)
	}
	return r, nil
}

// decode rejects unknown fields. The next update would drop the value of a mistyped one, and a
// step without its exit status would count as passed.
func (r *record) decode(data []byte) error {
	data = bytes.TrimPrefix(data, []byte("\ufeff")) // some editors add a byte order mark
	var syntax *json.SyntaxError
	if errors.As(json.Unmarshal(data, new(any)), &syntax) {
		line := 1 + bytes.Count(data[:syntax.Offset], []byte("\n"))
		return fmt.Errorf("line %d: %w: correct the file", line, syntax)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(r); err != nil {
		return fmt.Errorf("%w: correct the file", err)
	}
	return nil
}

// update changes the record, saves it and regenerates the manual's table. It excludes other
// processes meanwhile, so that concurrent runs keep each other's results.
func (c checkout) update(all []step, change func(*record) error) (*record, error) {
	lock, err := os.Open(string(c))
	if err != nil {
		return nil, err
	}
	defer lock.Close() // releases the lock
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return nil, err
	}
	r, err := c.load()
	if err != nil {
		return nil, err
	}
	if err := change(r); err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(c.path(tempFile), append(data, '\n'), 0o644); err != nil {
		return nil, err
	}
	if err := os.Rename(c.path(tempFile), c.path(recordFile)); err != nil {
		return nil, err
	}
	page, err := c.generatePage(r, all)
	if err != nil {
		return nil, err
	}
	return r, os.WriteFile(c.path(pageFile), []byte(page), 0o644)
}
