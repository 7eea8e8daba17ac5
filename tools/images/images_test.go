package main

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/mod/semver"
)

const testRoot = "../.."

var testPlatforms = []string{"linux/" + runtime.GOARCH}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newDist returns an input directory in which a build of this command stands in for the elector.
// The tests in lab/suites/deployments/installers run the images with the real binaries.
func newDist(t *testing.T) string {
	dist := t.TempDir()
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o",
		filepath.Join(dist, "kvorum-elector-linux-"+runtime.GOARCH), ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dist
}

func TestArchive(t *testing.T) {
	dist := newDist(t)
	version, err := readVersion(testRoot)
	must(t, err)
	path := filepath.Join(dist, "images", "kvorum-elector-"+version+"-"+runtime.GOARCH+".tar")
	var builds [2][]byte
	for i := range builds {
		must(t, run(testRoot, dist, testPlatforms, "kvorum-elector"))
		builds[i], err = os.ReadFile(path)
		must(t, err)
	}
	if !bytes.Equal(builds[0], builds[1]) {
		t.Error("two builds from the same binary differ")
	}

	img, err := tarball.ImageFromPath(path, nil)
	must(t, err)
	contents := map[string][]byte{}
	for r := tar.NewReader(mutate.Extract(img)); ; {
		header, err := r.Next()
		if err == io.EOF {
			break
		}
		must(t, err)
		if !header.ModTime.Equal(fixedTime) {
			t.Errorf("%s has the modification time %v", header.Name, header.ModTime)
		}
		contents[header.Name], err = io.ReadAll(r)
		must(t, err)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(contents[rootCAsPath]) {
		t.Error("the image has no root CAs")
	}
	for name, want := range map[string]string{
		"kvorum-elector":                    "\x7fELF",
		"usr/share/zoneinfo/Europe/Paris":   "TZif",
		"usr/share/licenses/kvorum/LICENSE": "github.com/google/go-containerregistry",
	} {
		if !bytes.Contains(contents[name], []byte(want)) {
			t.Errorf("%s does not contain %q", name, want)
		}
	}

	must(t, os.Rename(filepath.Join(dist, "kvorum-elector-linux-"+runtime.GOARCH),
		filepath.Join(dist, "kvorum-elector-linux-s390x")))
	for _, c := range []struct{ platform, only, want string }{
		{"linux/s390x", "kvorum-elector", "expected linux/s390x"},
		{"darwin/arm64", "", "unsupported platform"},
		{"linux/amd64", "etcd", "unknown image"},
		{"linux/amd64", "kvorum", "run make images"},
	} {
		err := run(testRoot, dist, []string{c.platform}, c.only)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestEtcdTag checks the order that kubeadm requires of an upgrade.
func TestEtcdTag(t *testing.T) {
	ascending := []string{
		"3.6.5-0", "3.7.3-0", "3.7.3-12", etcdTag("v3.7.3", "0.2.0"), etcdTag("v3.7.3", "0.10.0"),
	}
	for i, tag := range ascending[1:] {
		if semver.Compare("v"+ascending[i], "v"+tag) >= 0 {
			t.Errorf("%s does not sort after %s", tag, ascending[i])
		}
	}
}
