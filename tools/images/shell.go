package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// applets are the commands of BusyBox that have a link. "busybox NAME" runs the others.
const applets = `awk base64 basename cat chmod chown cp cut date df dirname du echo env expr false
find grep gzip head hostname id kill ln ls mkdir mktemp mv nc nslookup printf ps readlink rm rmdir
sed seq sha256sum sleep sort stat sync tail tar tee test timeout touch tr true uname uniq wc wget
which xargs`

// shellFiles returns Debian's static Bash and BusyBox, which tools/debian-root.sh has extracted,
// with their licenses and the list of their source packages.
func shellFiles(in inputs) ([]file, error) {
	files := []file{
		{path: "bin", mode: 0o777, link: "usr/bin"},
		{path: "usr/bin/sh", mode: 0o777, link: "bash"},
	}
	for name := range strings.FieldsSeq(applets) {
		files = append(files, file{path: "usr/bin/" + name, mode: 0o777, link: "busybox"})
	}
	for path, mode := range map[string]int64{
		"usr/bin/bash-static":                    0o755,
		"usr/bin/busybox":                        0o755,
		"usr/share/doc/SOURCES":                  0o644,
		"usr/share/doc/bash-static/copyright":    0o644,
		"usr/share/doc/busybox-static/copyright": 0o644,
		"usr/share/doc/libc6/copyright":          0o644,
		"usr/share/common-licenses/GPL-2":        0o644,
		"usr/share/common-licenses/GPL-3":        0o644,
		"usr/share/common-licenses/LGPL-2.1":     0o644,
	} {
		data, err := os.ReadFile(filepath.Join(in.dist, "shell-linux-"+in.arch, path))
		if err != nil {
			return nil, fmt.Errorf("%w: delete dist/shell-*, and run make images ALL=1", err)
		}
		path = strings.TrimSuffix(path, "-static")
		files = append(files, file{path: path, mode: mode, data: data})
	}
	return files, nil
}

// bitnamiFiles adds the scripts in deploy/bitnami to the shell.
func bitnamiFiles(in inputs) ([]file, error) {
	files, err := shellFiles(in)
	if err != nil {
		return nil, err
	}
	scripts := os.DirFS(filepath.Join(in.root, "deploy", "bitnami"))
	err = fs.WalkDir(scripts, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(scripts, path)
		files = append(files, file{path: "opt/bitnami/scripts/" + path, mode: 0o755, data: data})
		return err
	})
	return files, err
}
