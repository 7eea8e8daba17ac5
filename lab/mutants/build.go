package mutants

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"sync"
)

// The packages of the programs, relative to the repository's root.
const (
	Kvorum    = "cmd/kvorum"
	KvorumLab = "lab/cmd/kvorum-lab"
)

// modulePath is the import path of the repository's root.
const modulePath = "github.com/kvorum/kvorum"

// Workspace builds programs and tests from the patched source. It is safe for concurrent use.
type Workspace struct {
	// Mutants has the mutants that each build contains.
	Mutants []Mutant
	// OnBuild, if set, is called before a package is built.
	OnBuild func(pkg string)

	root    string
	dir     string   // for the overlay and the binaries
	patched []string // the packages with a selectorFile
	budget  *budget  // nil unless the mutants are generated

	mu    sync.Mutex // held during a build, which uses all cores
	built map[target]string
}

// target describes a binary.
type target struct {
	pkg     string
	isTest  bool
	builtIn string // the mutant that is selected regardless of the environment, or ""
}

// Open returns the workspace for the list of mutants, in the repository that contains the working
// directory. It always applies the whole list, so that all its uses share Go's build cache.
func Open() (*Workspace, error) {
	root, rootErr := findRoot()
	all, err := List()
	if err := errors.Join(rootErr, err); err != nil {
		return nil, err
	}
	sources, err := applyPatches(root, all)
	if err != nil {
		return nil, err
	}
	return newWorkspace(root, all, sources)
}

func newWorkspace(root string, all []Mutant, sources map[string]string) (*Workspace, error) {
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return nil, err
	}
	w := &Workspace{Mutants: all, root: root, dir: dir, built: map[target]string{}}
	replace := map[string]string{}
	for file, text := range sources {
		copied := filepath.Join(dir, "source", file)
		replace[filepath.Join(root, file)] = copied
		err = errors.Join(err, writeFile(copied, []byte(text)))
		if path.Base(file) == selectorFile {
			w.patched = append(w.patched, path.Dir(file))
		}
	}
	overlay, encodeErr := json.Marshal(map[string]any{"Replace": replace})
	if err := errors.Join(err, encodeErr, writeFile(w.overlay(), overlay)); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// Close deletes the binaries.
func (w *Workspace) Close() error { return os.RemoveAll(w.dir) }

// Build writes the program of pkg, such as Kvorum, to file. The mutant is always selected in it.
func Build(ctx context.Context, pkg, mutant, file string) error {
	w, err := Open()
	if err != nil {
		return err
	}
	defer w.Close()
	if !slices.ContainsFunc(w.Mutants, func(m Mutant) bool { return m.Name == mutant }) {
		return fmt.Errorf(`unknown mutant %q: see "kvorum-lab mutants list"`, mutant)
	}
	if file, err = filepath.Abs(file); err != nil {
		return err
	}
	return w.compile(ctx, target{pkg: pkg, builtIn: mutant}, file)
}

// binary returns the path of a target, which it builds on first use.
func (w *Workspace) binary(ctx context.Context, t target) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.built[t] == "" {
		if w.OnBuild != nil {
			w.OnBuild(t.pkg)
		}
		file := filepath.Join(w.dir, fmt.Sprint(len(w.built)), path.Base(t.pkg))
		if err := w.compile(ctx, t, file); err != nil {
			return "", err
		}
		w.built[t] = file
	}
	return w.built[t], nil
}

// errBuild is wrapped by the error of a failed build.
var errBuild = errors.New("failed to build with the patches")

func (w *Workspace) compile(ctx context.Context, t target, file string) error {
	args, ldflags := []string{"build"}, "-ldflags=-s -w"
	if t.isTest {
		args = []string{"test", "-c", "-vet=off"}
	}
	for _, pkg := range w.patched {
		if t.builtIn != "" {
			ldflags += fmt.Sprintf(" -X %s/%s.builtInMutant=%s", modulePath, pkg, t.builtIn)
		}
	}
	cmd := exec.CommandContext(ctx, "go",
		append(args, ldflags, "-overlay="+w.overlay(), "-o", file)...)
	cmd.Dir, cmd.Env = filepath.Join(w.root, t.pkg), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s: %w\n%s", errBuild, t.pkg, err, out)
	}
	return nil
}

func (w *Workspace) overlay() string { return filepath.Join(w.dir, "overlay.json") }

// findRoot returns the root of the repository that contains the working directory.
func findRoot() (string, error) {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "lab", "mutants", "patches")); err == nil {
			return dir, nil
		}
	}
	return "", errors.Join(err,
		errors.New("mutants require the source: run the command in a clone of the repository"))
}

// writeFile writes a file, and creates its directory if necessary.
func writeFile(path string, data []byte) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600))
}
