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

var errIncompatible = errors.New(`the Go API is incompatible with the latest release: restore ` +
	`these declarations, or name each in CHANGELOG.md under "Before you upgrade"`)

// compare prints the incompatible changes since the recorded API that have no upgrade step.
func compare(root, record string) error {
	now, err := load(root)
	if err != nil {
		return err
	}
	a, err := txtar.ParseFile(record)
	if err != nil {
		return err
	}
	then, err := loadReleased(root, a, now)
	if err != nil {
		return fmt.Errorf("%s: %w", record, err)
	}
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	steps := upgradeSteps(string(changelog))
	for _, old := range then {
		for _, change := range changes(old, now) {
			if !hasStep(steps, change) {
				err = errIncompatible
				fmt.Fprintf(os.Stderr, "%s: %s\n", old.PkgPath, change)
			}
		}
	}
	return err
}

// changes returns the incompatible changes between a released package and its current version.
func changes(old *packages.Package, now []*packages.Package) []string {
	i := slices.IndexFunc(now, func(p *packages.Package) bool { return p.PkgPath == old.PkgPath })
	if i < 0 {
		return []string{old.PkgPath + ": removed"}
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
