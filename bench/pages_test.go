package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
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
	pages := map[string]string{"bench/results/.keep": ""}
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
	repo.expect(err, "README.md", "with Kvorum 1.0.0 at commit aaa:", "70 ms instead of 1,600 ms",
		"!throughput")

	old.APIServer = ""
	err = repo.publish(old, lightName, anonMetric, 30, 20)
	repo.expect(err, performancePage, "| 30 | 20 | **1.50×** |", "| 70 | 1600 | 0.04× |",
		"kube-apiserver 1.34.3", "!Version and commit")

	err = repo.publish(now, toolPutName, rateMetric, 12000, 6000)
	repo.expect(err, performancePage, "| 2.00× | 2.0.0, bbb |", "| **1.50×** | 1.0.0, aaa |")
	repo.expect(err, "README.md", "timeout. Measured with Kvorum 1.0.0 at commit aaa.",
		"instead of 6,000. Measured with Kvorum 2.0.0 at commit bbb.")

	err = errors.Join(repo.publish(now, apiServerName, apiPauseMetric, 60, 1500),
		repo.publish(now, lightName, anonMetric, 25, 20))
	for _, page := range []string{"README.md", performancePage, "bench/RESULTS.md", headlineFile} {
		repo.expect(err, page, "bbb", "!aaa", "!Version and commit")
	}

	now.Cores = 64
	if repo.publish(now, lightName, anonMetric, 25, 20) == nil {
		t.Error("results of one commit from two machines were merged")
	}
}

func TestALostClaimMovesToTheTable(t *testing.T) {
	repo := newPagesRepo(t, headlineFile)
	err := repo.publish(facts{Commit: "aaa"}, toolPutName, rateMetric, 3000, 6000)
	repo.expect(err, "README.md", "!More throughput", "| 3000 | 6000 | **0.50×** |")
}

func TestEveryHeadlinePartHasAFigure(t *testing.T) {
	var measured, shown []string
	for _, p := range headlineParts() {
		measured = append(measured, p.name)
	}
	for _, f := range figures {
		shown = append(shown, f.part)
	}
	shown = slices.Compact(shown)
	if !slices.Equal(measured, shown) {
		t.Errorf("the parts are %q, but the pages show %q", measured, shown)
	}
}

func TestHeadlineOptions(t *testing.T) {
	o, err := parseHeadline([]string{"--only=put,light"}, io.Discard)
	if err != nil || !o.write || len(o.parts) != 2 || o.parts[1].file != headlineFile {
		t.Errorf("got %+v, %v", o, err)
	}
	if o, err := parseHeadline([]string{"--quick"}, io.Discard); err != nil || o.write {
		t.Errorf("--quick: write is %t, %v", o.write, err)
	}
	for _, bad := range []string{"--only=large", "--runs=1", "--kvorum-flag=-x", "put"} {
		if _, err := parseHeadline([]string{bad}, io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}
