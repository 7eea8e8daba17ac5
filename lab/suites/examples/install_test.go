package examples

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

const (
	modulePath    = "github.com/kvorum/kvorum"
	moduleVersion = "v0.999.0"
)

// TestInstallFromGit uses the module as a user without a checkout does. It fails if a program or a
// package depends on a replace directive or on a file that git ignores, or moves to another module.
//
// The build cache is of no use at another path, so only the full run compiles. The usual run stops
// after the go command has resolved all imports and embedded files.
func TestInstallFromGit(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the result does not depend on the platform")
	}
	t.Parallel()
	u := newOutsideUser(t)
	dryRun := fmt.Sprint("-n=", !testrun.IsFull())
	u.run("go", append([]string{"install", dryRun}, u.programs()...)...)
	u.run("go", "install", dryRun, modulePath+"/kubernetes/kubectl-kvorum@"+moduleVersion)

	source := "package app\n"
	for _, p := range publicPackages(t) {
		source += fmt.Sprintf("import _ %q\n", p)
	}
	if err := os.WriteFile(filepath.Join(u.dir, "app.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	u.run("go", "mod", "init", "app")
	u.run("go", "get", modulePath+"@"+moduleVersion)
	u.run("go", "build", "-mod=mod", dryRun, ".")
}

// shell runs commands in a directory, with additional environment variables.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func (s shell) run(name string, args ...string) []string {
	s.t.Helper()
	cmd := exec.Command(name, args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = s.dir, &stderr
	// In a git hook, these variables name the developer's repository and index.
	cmd.Env = append(slices.DeleteFunc(cmd.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "GIT_")
	}), s.env...)
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s %s: %v\n%.10000s", name, args[0], err, &stderr)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// outsideUser has an empty directory and a module cache without this module. The module's URL leads
// to a repository with the working tree as its only commit.
type outsideUser struct {
	shell
	repository shell
}

func newOutsideUser(t *testing.T) outsideUser {
	gitDir := t.TempDir()
	repository := shell{t, "..", []string{
		"GIT_DIR=" + gitDir, "GIT_WORK_TREE=.", "GIT_CONFIG_GLOBAL=" + os.DevNull,
	}}
	repository.run("git", "init")
	repository.run("git", "-c", "core.compression=0", "add", "--all")
	repository.run("git", "-c", "user.name=test", "-c", "user.email=test@example.com",
		"-c", "maintenance.auto=false", "commit", "--quiet", "--message=test")
	// The module in kubernetes/ has a tag of its own, and requires the next release.
	next := repository.run("go", "list", "-C", "kubernetes", "-m", "-f", "{{.Version}}", modulePath)
	for _, tag := range []string{moduleVersion, "kubernetes/" + moduleVersion, next[0]} {
		repository.run("git", "tag", tag)
	}
	cache := t.TempDir()
	linkDependencies(t, repository.run("go", "env", "GOMODCACHE")[0], cache)
	return outsideUser{shell{t, t.TempDir(), []string{
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + gitDir + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://" + modulePath,
		"GOPRIVATE=" + modulePath, "GOSUMDB=off", "GOWORK=off", "GOGC=400",
		"GOFLAGS=-modcacherw -buildvcs=false", "GOMODCACHE=" + cache, "GOBIN=" + t.TempDir(),
	}}, repository}
}

// linkDependencies shares all other modules between two module caches, which saves extracting them.
func linkDependencies(t *testing.T, from, to string) {
	for _, dir := range []string{".", "github.com", "cache/download", "cache/download/github.com"} {
		entries, err := os.ReadDir(filepath.Join(from, dir))
		err = errors.Join(err, os.MkdirAll(filepath.Join(to, dir), 0o700))
		for _, e := range entries {
			if name := e.Name(); name != "cache" && name != "github.com" && name != "kvorum" {
				err = errors.Join(err,
					os.Symlink(filepath.Join(from, dir, name), filepath.Join(to, dir, name)))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// programs returns the arguments of "go install" for kvorum and all examples. It ignores module
// boundaries, except that of the SQLite example, which is documented to need a checkout.
func (u outsideUser) programs() (programs []string) {
	for _, file := range u.repository.run("git", "grep", "--files-with-matches", "^func main()",
		"--", "cmd/*.go", "examples/*.go", ":!*_test.go", ":!examples/sqlite") {
		programs = append(programs, path.Join(modulePath, path.Dir(file))+"@"+moduleVersion)
	}
	return programs
}

// publicPackages returns the packages that can be imported now, or could be in any release.
func publicPackages(t *testing.T) []string {
	packages := slices.DeleteFunc(shell{t: t, dir: ".."}.run("go", "list", "-f",
		`{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./..."),
		func(p string) bool { return strings.Contains(p+"/", "/internal/") })
	records, _ := filepath.Glob("../testdata/releases/*/api.txt")
	if len(records) == 0 {
		t.Fatal("no release is recorded")
	}
	header := regexp.MustCompile(`(?m)^-- (.+) --$`)
	for _, record := range records {
		api, err := os.ReadFile(record)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range header.FindAllSubmatch(api, -1) {
			packages = append(packages, string(match[1]))
		}
	}
	slices.Sort(packages)
	return slices.Compact(packages)
}
