package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// pagesRepo is a directory with empty pages, to which invented results are published.
type pagesRepo struct {
	*testing.T
	dir string
}

func newPagesRepo(t *testing.T, file string) pagesRepo {
	repo := pagesRepo{t, t.TempDir()}
	pages := map[string]string{"lab/bench/results/.keep": ""}
	for _, s := range (results{file: file}).sections() {
		pages[s.path] += s.marks.begin + s.marks.end + "\n"
	}
	for path, text := range pages {
		path = filepath.Join(repo.dir, path)
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return repo
}

// publish merges one line into the headline results, as a run of one part does.
func (r pagesRepo) publish(f facts, part, metric string, kvorum, etcd float64) error {
	stored, err := readResults(r.dir, headlineFile)
	if err := errors.Join(err, stored.checkOrigin(f)); err != nil {
		return err
	}
	measured := results{file: headlineFile, Facts: f, Lines: []line{{
		Part: part, Commit: f.Commit, Condition: part, Metric: metric, Format: "%.0f",
		Values: map[string][]float64{kvorumName: {kvorum}, etcdName: {etcd}},
	}}}
	return measured.over(stored).publish(r.dir)
}

// expect checks that a page contains each text, or lacks it if the text starts with "!".
func (r pagesRepo) expect(publishErr error, page string, texts ...string) {
	r.Helper()
	content, err := os.ReadFile(filepath.Join(r.dir, page))
	if err := errors.Join(publishErr, err); err != nil {
		r.Fatal(err)
	}
	unwrapped := strings.Join(strings.Fields(string(content)), " ")
	for _, text := range texts {
		text, lacks := strings.CutPrefix(text, "!")
		if strings.Contains(unwrapped, text) == lacks {
			r.Errorf("%q in %s: got %t:\n%s", text, page, lacks, content)
		}
	}
}

func TestPagesNameTheCommitOfEachFigure(t *testing.T) {
	repo := newPagesRepo(t, headlineFile)
	old := facts{Version: "1.0.0", Commit: "aaa", APIServer: "1.34.3"}
	now := facts{Version: "2.0.0", Commit: "bbb"}

	err := repo.publish(old, apiServerName, apiPauseMetric, 70, 1600)
	repo.expect(err, performancePage, "Kvorum 1.0.0 at commit aaa and etcd")

	old.APIServer = ""
	err = repo.publish(old, lightName, anonMetric, 30, 20)
	repo.expect(err, performancePage, "| 30 | 20 | **1.50×** |", "| 70 | 1600 | 0.04× |",
		"kube-apiserver 1.34.3", "!Version and commit")

	err = repo.publish(now, toolPutName, rateMetric, 12000, 6000)
	repo.expect(err, performancePage, "| 2.00× | 2.0.0, bbb |", "| **1.50×** | 1.0.0, aaa |")

	err = errors.Join(repo.publish(now, apiServerName, apiPauseMetric, 60, 1500),
		repo.publish(now, lightName, anonMetric, 25, 20))
	for _, page := range []string{performancePage, headlineFile} {
		repo.expect(err, page, "bbb", "!aaa", "!Version and commit")
	}

	now.Cores = 64
	if repo.publish(now, lightName, anonMetric, 25, 20) == nil {
		t.Error("results of one commit from two machines were merged")
	}
}

func TestREADMEHasTheRangeOfThePutRate(t *testing.T) {
	repo := newPagesRepo(t, headlineFile)
	measured := results{file: headlineFile, Lines: []line{{
		Part: toolPutName, Metric: rateMetric, Format: "%.0f",
		Values: map[string][]float64{kvorumName: {300, 100, 500}, etcdName: {100, 200, 250}},
	}}}
	repo.expect(measured.publish(repo.dir), "README.md", "0.5 to 3.0 times", "in 3 runs", "!undo")
}

func TestHeadlineOptions(t *testing.T) {
	o, err := parseHeadline([]string{"--only=put,light"}, io.Discard)
	if err != nil || len(o.parts) != 2 || o.file != headlineFile {
		t.Errorf("got %+v, %v", o, err)
	}
	if o, err := parseHeadline([]string{"--quick"}, io.Discard); err != nil || o.file != "" {
		t.Errorf("--quick publishes to %q, %v", o.file, err)
	}
	for _, bad := range []string{"--only=large", "--runs=1", "--kvorum-flag=-x", "put"} {
		if _, err := parseHeadline([]string{bad}, io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}
