package installers

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

var archivesFlag = flag.String("images", "",
	"directory with the archives of \"make images\"; by default, the tests build them")

// The images, by the names of their directories.
const (
	nativeImage = "kvorum"
	kvorumImage = "kvorum-etcd"
	// These two are available only with -images, from "make images ALL=1".
	shellImage   = "kvorum-etcd-shell"
	bitnamiImage = "kvorum-bitnami-etcd"

	etcd35Image = "etcd-3.5"
	etcd36Image = "etcd-3.6"
	etcd37Image = "etcd-3.7"
)

// imagesVariable passes the directory of the unpacked images to the isolated test processes.
const imagesVariable = "INSTALLERS_TEST_IMAGES"

func TestMain(m *testing.M) {
	fakekubelet.Main()
	if os.Getenv(imagesVariable) != "" {
		os.Exit(m.Run())
	}
	dir, err := os.MkdirTemp("", "installers")
	// The tests mostly wait for timers, so all of them can run at once.
	err = errors.Join(err, os.Setenv(imagesVariable, dir), flag.Set("test.parallel", "16"))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	prepareImages = sync.OnceValue(func() error { return unpackImages(dir) })
	status := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(status)
}

// prepareImages does nothing in an isolated test process.
var prepareImages = func() error { return nil }

// isolated reruns the test in its own namespaces, and reports whether this process is that rerun.
func isolated(t *testing.T) bool {
	t.Parallel()
	must(t, prepareImages())
	return fakekubelet.Isolate(t, 8*time.Minute)
}

var must = harness.Must

// imageConfig is the part of an image's configuration that the tests use.
type imageConfig struct {
	Name                 string // from the index
	User                 string
	Env, Entrypoint, Cmd []string
	Healthcheck          struct{ Test []string }
}

func findArchives(dir, image string) []string {
	found, _ := filepath.Glob(filepath.Join(dir, image+"-[0-9]*-"+runtime.GOARCH+".tar"))
	return found
}

// ownImages lists the available images of Kvorum.
func ownImages() []string {
	if len(findArchives(*archivesFlag, shellImage)) > 0 {
		return []string{nativeImage, kvorumImage, shellImage, bitnamiImage}
	}
	return []string{nativeImage, kvorumImage}
}

// isolatedWithShell is like isolated, for a test of the images that have a shell.
func isolatedWithShell(t *testing.T) bool {
	if !slices.Contains(ownImages(), shellImage) {
		t.Skip(`run "make suite NAME=test-deploy-shell"`)
	}
	return isolated(t)
}

// unpackImages creates a root file system dir/NAME and a configuration dir/NAME.json per image.
func unpackImages(dir string) error {
	b, err := programs.Default()
	if err != nil {
		return err
	}
	ctx := context.Background()
	archives := *archivesFlag
	if archives == "" {
		if archives, err = buildImages(ctx, b, dir); err != nil {
			return err
		}
		defer os.RemoveAll(archives)
	}
	for _, name := range ownImages() {
		found := findArchives(archives, name)
		if len(found) != 1 {
			return fmt.Errorf("expected one archive of %s in %s, found %q", name, archives, found)
		}
		if err := unpackArchive(found[0], filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("%s: %w", found[0], err)
		}
	}
	for name, build := range map[string]func(context.Context) (string, error){
		etcd35Image: b.Etcd35, etcd36Image: b.Etcd36, etcd37Image: b.Etcd,
	} {
		program, err := build(ctx)
		if err != nil {
			return err
		}
		if err := errors.Join(
			copyFile(program, filepath.Join(dir, name, "usr/local/bin/etcd")),
			writeConfig(filepath.Join(dir, name), imageConfig{
				Name: name, User: "0", Env: []string{"PATH=/usr/local/bin"},
				Cmd: []string{"/usr/local/bin/etcd"},
			}),
		); err != nil {
			return err
		}
	}
	return nil
}

// buildImages runs tools/images and returns the directory of the archives.
func buildImages(ctx context.Context, b programs.Builder, dist string) (string, error) {
	for name, build := range map[string]func(context.Context) (string, error){
		"kvorum": b.Kvorum, "kvorumctl": b.Kvorumctl, "etcdutl": b.Etcdutl,
		"etcdctl": func(ctx context.Context) (string, error) {
			return b.Build(ctx, "lab/harness/programs/etcd", "image-etcdctl", "./etcdctl")
		},
	} {
		program, err := build(ctx)
		if err == nil {
			err = os.Symlink(program, filepath.Join(dist, name+"-linux-"+runtime.GOARCH))
		}
		if err != nil {
			return "", err
		}
	}
	tool, err := b.Build(ctx, "tools", "images", "./images")
	if err != nil {
		return "", err
	}
	cmd := exec.Command(tool, "-root", b.Repo, "-dist", dist, "-platforms", "linux/"+runtime.GOARCH,
		"-only", nativeImage+","+kvorumImage)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return filepath.Join(dist, "images"), nil
}

// unpackArchive reads an OCI image layout, independently of the library that wrote it.
func unpackArchive(path, root string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	files := map[string][]byte{} // by name and by digest
	if err := eachEntry(f, func(h *tar.Header, data []byte) error {
		files[h.Name], files[fmt.Sprintf("sha256:%x", sha256.Sum256(data))] = data, data
		return nil
	}); err != nil {
		return err
	}
	type descriptor struct {
		Digest      string
		Annotations map[string]string
	}
	var index struct{ Manifests []descriptor }
	if err := json.Unmarshal(files["index.json"], &index); err != nil || len(index.Manifests) != 1 {
		return fmt.Errorf("expected one manifest in index.json: %v", err)
	}
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	var config struct{ Config imageConfig }
	if err := json.Unmarshal(files[index.Manifests[0].Digest], &manifest); err != nil {
		return err
	}
	if err := json.Unmarshal(files[manifest.Config.Digest], &config); err != nil {
		return err
	}
	for _, layer := range manifest.Layers {
		if err := eachEntry(bytes.NewReader(files[layer.Digest]),
			func(h *tar.Header, data []byte) error { return extract(root, h, data) }); err != nil {
			return err
		}
	}
	config.Config.Name = index.Manifests[0].Annotations["io.containerd.image.name"]
	return writeConfig(root, config.Config)
}

func eachEntry(archive io.Reader, visit func(*tar.Header, []byte) error) error {
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		data := make([]byte, header.Size)
		if _, err := io.ReadFull(r, data); err != nil {
			return err
		}
		if err := visit(header, data); err != nil {
			return err
		}
	}
}

func extract(root string, h *tar.Header, data []byte) (err error) {
	path := filepath.Join(root, h.Name)
	switch h.Typeflag {
	case tar.TypeSymlink:
		return os.Symlink(h.Linkname, path)
	case tar.TypeDir:
		err = os.MkdirAll(path, 0o755)
	default:
		err = os.WriteFile(path, data, 0o644)
	}
	return errors.Join(err, chown(path, h.Uid), os.Chmod(path, h.FileInfo().Mode()))
}

// chown changes the owner of a file. Without root, all containers run as the same user, and it does
// nothing.
func chown(path string, user int) error {
	err := os.Lchown(path, user, user)
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

func writeConfig(root string, config imageConfig) error {
	text, err := json.Marshal(config)
	return errors.Join(err, os.WriteFile(root+".json", text, 0o644))
}

func copyFile(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, data, 0o755))
}

// loadImage returns an unpacked image and its configuration.
func loadImage(t *testing.T, name string) (fakekubelet.Image, imageConfig) {
	root := filepath.Join(os.Getenv(imagesVariable), name)
	text, err := os.ReadFile(root + ".json")
	must(t, err)
	var config imageConfig
	must(t, json.Unmarshal(text, &config))
	user, err := strconv.Atoi(strings.Split(config.User, ":")[0])
	must(t, err)
	return fakekubelet.Image{Root: root, User: user, Env: config.Env}, config
}

// TestImages runs the default command and the health check of the native image, and checks the
// programs and the tag of the etcd image.
func TestImages(t *testing.T) {
	if !isolated(t) {
		return
	}
	m := newSite(t).machines[0]
	_, native := loadImage(t, nativeImage)
	m.makeDir("/data", 65532)
	m.start(container{image: nativeImage, mounts: []string{"/data"}, env: []string{
		// The health check knows none of these.
		"KVORUM_LISTEN_CLIENT_URLS=https://127.0.0.1:3379", "KVORUM_AUTO_TLS=true",
		"KVORUM_INITIAL_ROOT_PASSWORD=secret",
	}})
	m.site.Until("the health check", func(context.Context) error {
		_, err := m.tryRun(container{image: nativeImage, command: native.Healthcheck.Test[1:]})
		return err
	})
	if !m.exists("/data/IDENTITY") {
		t.Error("the member does not keep its data in /data")
	}
	m.stop()
	check := container{image: nativeImage, command: native.Healthcheck.Test[1:]}
	if _, err := m.tryRun(check); err == nil {
		t.Error("the health check passes without a member")
	}

	image, config := loadImage(t, kvorumImage)
	tag, _ := strings.CutPrefix(config.Name, "localhost/kvorum/etcd:")
	etcdVersion, version, _ := strings.Cut(tag, "-kvorum.")
	for command, want := range map[string]string{
		"etcd --version":  "etcd Version: " + etcdVersion + "\n",
		"etcdctl version": "etcdctl version: " + etcdVersion + "\n",
		"etcdutl version": "etcdutl version: " + etcdVersion + "\n",
		"kvorum version":  "kvorum " + version + " ",
	} {
		got := m.run(container{image: kvorumImage, command: strings.Fields(command)})
		if !strings.HasPrefix(got, want) {
			t.Errorf("image %s: %s prints %q, expected %q", config.Name, command, got, want)
		}
	}
	if config.User != "0" || config.Entrypoint != nil ||
		!slices.Equal(config.Cmd, []string{"/usr/local/bin/etcd"}) {
		t.Errorf("the configuration differs from that of etcd's image: %+v", config)
	}
	terms, err := os.ReadFile(filepath.Join(image.Root, "usr/share/licenses/kvorum/LICENSE"))
	must(t, err)
	for _, module := range []string{"go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3"} {
		if !bytes.Contains(terms, []byte(module)) {
			t.Errorf("the image lacks the license of %s", module)
		}
	}
}

// TestImagesRunOlderBackupJobs uses the commands that etcdctl had until 3.5.
func TestImagesRunOlderBackupJobs(t *testing.T) {
	if !isolated(t) {
		return
	}
	m := newSite(t).machines[0]
	with := func(command string) container {
		return container{
			image: kvorumImage, command: strings.Fields(command), mounts: []string{"/data"},
		}
	}
	m.start(with("etcd --data-dir /data/old"))
	m.awaitReady()
	m.run(with("etcdctl put snapshot status"))
	m.run(with("etcdctl snapshot save /data/db"))
	out := m.run(with("etcdctl --endpoints 127.0.0.1:2379 --debug snapshot -w json status " +
		"/data/db"))
	if !strings.Contains(out, `"revision":2`) {
		t.Errorf("snapshot status printed %s", out)
	}
	m.run(with("etcdctl snapshot restore --user=a:b /data/db --data-dir /data/new"))
	if !m.exists("/data/new/member/snap/db") {
		t.Error("snapshot restore created no database")
	}
	if _, err := m.tryRun(with("etcdctl snapshot status /data/missing")); err == nil {
		t.Error("snapshot status succeeded for a missing file")
	}
}
