package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness/programs"
)

// ReleasesVariable names the directory of the executables kvorum-NAME of released versions. The
// default is in the user's cache, because all checkouts can share them.
const ReleasesVariable = "KVORUM_RELEASES"

// Release returns the executable of a release in testdata/releases. If it is missing, it is built
// from the repository's history.
func Release(t testing.TB, name string) string {
	t.Helper()
	dir := os.Getenv(ReleasesVariable)
	if dir == "" {
		cache, err := os.UserCacheDir()
		Must(t, err)
		dir = filepath.Join(cache, "kvorum", "releases")
	}
	path, err := filepath.Abs(filepath.Join(dir, "kvorum-"+name))
	Must(t, err)
	if _, err := os.Stat(path); err != nil {
		b := programs.Builder{Repo: ReleaseSource(t, name), Out: dir}
		_, err = b.Build(t.Context(), ".", filepath.Base(path), "./cmd/kvorum")
		Must(t, err)
	}
	return path
}

// ReleaseSource returns a temporary directory with the source of a release. It skips the test if
// the checkout lacks that commit.
func ReleaseSource(t testing.TB, name string) string {
	t.Helper()
	repo, commit := Builder(t).Repo, name
	file := filepath.Join(repo, "testdata", "releases", name, "commit")
	if text, err := os.ReadFile(file); err == nil {
		commit = strings.TrimSpace(string(text))
	}
	if exec.Command("git", "-C", repo, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("SKIPPED: release %s was not tested because this checkout does not contain it; "+
			"run git fetch --unshallow --tags", name)
	}
	source := t.TempDir()
	RunIn(t, repo, "git", "archive", "--output="+filepath.Join(source, "source.tar"), commit)
	RunIn(t, source, "tar", "-xf", "source.tar")
	return source
}

// RunIn runs a build step in a directory, without a timeout, and returns its standard output.
func RunIn(t testing.TB, dir string, line ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), line[0], line[1:]...)
	cmd.Dir = dir
	out, err := Run(cmd)
	Must(t, err)
	return out.Stdout
}
