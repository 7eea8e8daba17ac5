//go:build unix

// Command rehearse runs the steps of the release workflow for the current commit, against a
// registry on loopback. As on GitHub's runners, each job has a new checkout in the private home
// directory of user 1001. The command needs root, and prints each step that it skips.
package main

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/registry"
)

// prepare copies the repository to "origin", tags a release in the copy, and prints the tag.
const prepare = `
dpkg --compare-versions "$(mmdebstrap --version | cut -d ' ' -f 2)" ge 1.4.3 ||
  { echo "install mmdebstrap 1.4.3 or later, as on the runners" >&2; exit 1; }
git clone --quiet --no-hardlinks "$SOURCE" origin
cd origin
version=$(sed -n 's/^appVersion: //p' deploy/chart/Chart.yaml)
sed -i "s/^## Unreleased$/## $version/" CHANGELOG.md
git -c user.name=runner -c user.email=runner@localhost commit --quiet --allow-empty -am Rehearsal
git tag --force "v$version" >&2
git tag --force "kubernetes/v$version" >&2
printf %s "v$version"`

func main() {
	root := flag.String("root", "..", "root of the repository")
	tests := flag.String("tests", "", "make targets that replace the workflow's long tests")
	flag.Parse()
	if err := rehearse(*root, strings.Fields(*tests)); err != nil {
		log.Fatal("the rehearsal failed: ", err)
	}
	log.Print("the rehearsal passed")
}

func rehearse(root string, tests []string) error {
	if os.Getuid() != 0 {
		return errors.New("switching to the runner's user requires root: use sudo")
	}
	root, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "rehearsal")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	password := rand.Text()
	server := startRegistry(password)
	defer server.Close()
	r := &runner{dir: dir, values: map[string]string{
		"vars.REGISTRY":      server.Listener.Addr().String() + "/rehearsal",
		"vars.REGISTRY_USER": "runner", "secrets.REGISTRY_PASSWORD": password,
	}}
	cmd := shell(dir, prepare, "SOURCE="+root)
	cmd.Stdout = nil
	tag, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("failed to tag a copy of the repository: %w", err)
	}
	r.env = []string{
		"CI=true", "REHEARSAL=true", "GITHUB_REF_NAME=" + string(tag), "GITHUB_RUN_NUMBER=1",
		"GOTOOLCHAIN=local", // as actions/setup-go sets it
		// These keep the steps away from this machine's configuration and container engine.
		"GIT_CONFIG_SYSTEM=" + dir + "/gitconfig", "DOCKER_HOST=unix://" + dir + "/none",
		"DOCKER_CONFIG=", "XDG_CONFIG_HOME=", "XDG_CACHE_HOME=", "XDG_RUNTIME_DIR=",
	}
	return r.runWorkflow(".github/workflows/release.yml", tests)
}

// startRegistry serves a registry from memory. Its password shows that each tool uses the login.
func startRegistry(password string) *httptest.Server {
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if _, given, _ := req.BasicAuth(); given != password {
			w.Header().Set("WWW-Authenticate", `Basic realm="rehearsal"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		images.ServeHTTP(w, req)
	}))
}
