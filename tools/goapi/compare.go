package main

import (
	"errors"
	"fmt"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/txtar"
)

var errIncompatible = errors.New("the Go API is incompatible with a release: restore the removed " +
	"or changed declarations alongside the new ones; see docs/reference/versioning.md")

// compare prints the incompatible API changes since each release.
func compare(root string, releases []string) error {
	now, err := load(root)
	if err != nil {
		return err
	}
	found := false
	for _, file := range releases {
		release := filepath.Base(filepath.Dir(file))
		a, err := txtar.ParseFile(file)
		if err != nil {
			return err
		}
		then, err := loadReleased(root, a, now)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		for _, old := range then {
			for _, change := range changes(old, now) {
				found = true
				fmt.Fprintf(os.Stderr, "since %s: %s: %s\n", release, old.PkgPath, change)
			}
		}
	}
	if found {
		return errIncompatible
	}
	return nil
}

// changes returns the incompatible changes between a released package and its current version.
func changes(old *packages.Package, now []*packages.Package) []string {
	i := slices.IndexFunc(now, func(p *packages.Package) bool { return p.PkgPath == old.PkgPath })
	if i < 0 {
		return []string{"the package was removed"}
	}
	return incompatible(old.Types, now[i].Types)
}

func incompatible(old, now *types.Package) (out []string) {
	for _, c := range apidiff.Changes(old, now).Changes {
		if !c.Compatible {
			out = append(out, c.Message)
		}
	}
	return out
}

// loadReleased loads the packages in a as an overlay on the module in root, so that they can import
// each other and the module's dependencies.
func loadReleased(
	root string,
	a *txtar.Archive,
	now []*packages.Package,
) ([]*packages.Package, error) {
	overlay := make(map[string][]byte)
	for _, p := range now {
		for _, f := range p.GoFiles {
			overlay[f] = []byte("package " + p.Name + "\n")
		}
	}
	module := now[0].Module
	var paths []string
	for _, f := range a.Files {
		paths = append(paths, f.Name)
		dir := filepath.Join(module.Dir,
			filepath.FromSlash(strings.TrimPrefix(f.Name, module.Path)))
		overlay[filepath.Join(dir, "released_api.go")] = f.Data
	}
	pkgs, err := loadPaths(root, paths, overlay)
	if err != nil {
		return nil, err
	}
	if len(pkgs) != len(a.Files) {
		return nil, fmt.Errorf("loaded only %d of %d packages", len(pkgs), len(a.Files))
	}
	return pkgs, nil
}
