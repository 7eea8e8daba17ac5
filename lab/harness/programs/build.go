package programs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Environment variables that name an existing executable to use instead of building one.
const (
	KvorumVariable    = "KVORUM_BIN"
	KvorumctlVariable = "KVORUMCTL_BIN"
	LabVariable       = "KVORUM_LAB_BIN"
	EtcdVariable      = "ETCD_BIN"
	Etcd35Variable    = "ETCD35_BIN"
	Etcd36Variable    = "ETCD36_BIN"
	EtcdctlVariable   = "ETCDCTL_BIN"
	EtcdutlVariable   = "ETCDUTL_BIN"
)

const (
	etcdPackage    = "go.etcd.io/etcd/server/v3"
	etcdctlPackage = "go.etcd.io/etcd/etcdctl/v3"
	etcdutlPackage = "go.etcd.io/etcd/etcdutl/v3"
	kvorumPackage  = "./cmd/kvorum"
)

// Builder builds executables with the go command on the PATH.
type Builder struct {
	// Repo is the root of the repository, the directory of the kvorum module.
	Repo string
	// Out is the output directory.
	Out string
	// Tags are the build tags, separated by commas.
	Tags string
}

// Default returns the Builder for the repository of the working directory. Its output directory is
// lab/.build, which all suites share.
func Default() (Builder, error) {
	repo, err := FindRepo()
	return Builder{Repo: repo, Out: filepath.Join(repo, "lab", ".build")}, err
}

// FindRepo returns the repository root: the nearest directory at or above the working directory
// that contains lab/go.mod.
func FindRepo() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("failed to find the repository: %w", err)
	}
	for {
		if isFile(dir, "lab/go.mod") {
			return dir, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", errors.New("repository not found: no parent directory contains " +
				"lab/go.mod; run this inside the repository")
		}
		dir = up
	}
}

// Kvorum builds kvorum from this repository, or returns the executable in KVORUM_BIN.
func (b Builder) Kvorum(ctx context.Context) (string, error) {
	return b.build(ctx, KvorumVariable, ".", "kvorum", kvorumPackage)
}

// Kvorumctl builds kvorumctl from this repository, or returns the executable in KVORUMCTL_BIN.
func (b Builder) Kvorumctl(ctx context.Context) (string, error) {
	return b.build(ctx, KvorumctlVariable, ".", "kvorumctl", "./cmd/kvorumctl")
}

// Lab builds kvorum-lab from this repository, or returns the executable in KVORUM_LAB_BIN.
func (b Builder) Lab(ctx context.Context) (string, error) {
	return b.build(ctx, LabVariable, "lab", "kvorum-lab", "./cmd/kvorum-lab")
}

// Etcd builds the etcd server that lab/harness/programs/etcd/go.mod pins, with its published
// dependencies, or returns the executable in ETCD_BIN.
func (b Builder) Etcd(ctx context.Context) (string, error) {
	return b.build(ctx, EtcdVariable, "lab/harness/programs/etcd", "etcd", etcdPackage)
}

// Etcd35 builds the etcd 3.5 server that lab/harness/programs/etcd35/go.mod pins, or returns the
// executable in ETCD35_BIN.
func (b Builder) Etcd35(ctx context.Context) (string, error) {
	return b.build(ctx, Etcd35Variable, "lab/harness/programs/etcd35", "etcd-3.5", etcdPackage)
}

// Etcd36 builds the etcd 3.6 server that lab/harness/programs/etcd36/go.mod pins, or returns the
// executable in ETCD36_BIN.
func (b Builder) Etcd36(ctx context.Context) (string, error) {
	return b.build(ctx, Etcd36Variable, "lab/harness/programs/etcd36", "etcd-3.6", etcdPackage)
}

// Etcdctl builds etcdctl, or returns the executable in ETCDCTL_BIN.
func (b Builder) Etcdctl(ctx context.Context) (string, error) {
	return b.build(ctx, EtcdctlVariable, "lab/harness/programs/etcd", "etcdctl", etcdctlPackage)
}

// Etcdutl builds etcdutl, or returns the executable in ETCDUTL_BIN.
func (b Builder) Etcdutl(ctx context.Context) (string, error) {
	return b.build(ctx, EtcdutlVariable, "lab/harness/programs/etcd", "etcdutl", etcdutlPackage)
}

func (b Builder) build(ctx context.Context, variable, module, name, pkg string) (string, error) {
	if path := os.Getenv(variable); path != "" {
		return filepath.Abs(path)
	}
	return b.Build(ctx, module, name, pkg)
}

// building serializes the builds of parallel tests, which share a temporary file name.
var building sync.Mutex

// Build compiles one package of the module in a directory below Repo, and
// returns the absolute path of the executable.
func (b Builder) Build(ctx context.Context, module, name, pkg string) (string, error) {
	out, err := filepath.Abs(filepath.Join(b.Out, name))
	if err != nil {
		return "", fmt.Errorf("build %s: %w", name, err)
	}
	building.Lock()
	defer building.Unlock()
	// Other processes may be running the executable, so replace it atomically.
	fresh := fmt.Sprintf("%s.%d", out, os.Getpid())
	_ = os.Link(out, fresh) // go build does not link an executable that is up to date
	defer os.Remove(fresh)  // a rename keeps both names of one file
	cmd := exec.CommandContext(ctx, "go", "build", "-o", fresh, pkg)
	if b.Tags != "" { // An empty flag would override GOFLAGS.
		cmd.Args = slices.Insert(cmd.Args, 2, "-tags="+b.Tags)
	}
	cmd.Dir = filepath.Join(b.Repo, module)
	cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0") // as in release builds
	if text, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s in %s: %w\n%s", pkg, cmd.Dir, err,
			strings.TrimSpace(string(text)))
	}
	if err := os.Rename(fresh, out); err != nil {
		return "", fmt.Errorf("build %s: %w", name, err)
	}
	return out, nil
}

func isFile(dir, name string) bool {
	info, err := os.Stat(filepath.Join(dir, name))
	return err == nil && info.Mode().IsRegular()
}
