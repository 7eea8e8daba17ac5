package main

import (
	"bytes"
	"debug/buildinfo"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/tools/internal/licenses"
)

func main() {
	root := flag.String("root", "..", "root of the repository")
	dist := flag.String("dist", "../dist", "input directory with NAME-OS-ARCH for "+
		strings.Join(programNames, ", ")+", and with version, man/ and completions/; output goes "+
		"to its packages/ subdirectory")
	formats := flag.String("formats", "deb,rpm,archive", "comma-separated formats to build")
	platforms := flag.String("platforms", "linux/"+runtime.GOARCH, "space-separated platforms")
	flag.Parse()
	err := run(*root, *dist, strings.Fields(*platforms), strings.Split(*formats, ","))
	if err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

// run packages the binaries of the given platforms. It ignores others in dist, which an earlier
// build may have left there.
func run(root, dist string, platforms, formats []string) error {
	version, err := os.ReadFile(filepath.Join(dist, "version"))
	if err != nil {
		return fmt.Errorf("failed to read the version: %w", err)
	}
	out := filepath.Join(dist, "packages")
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	var made []string
	for _, platform := range platforms {
		r, err := newRelease(root, dist, platform)
		if err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		r.version = string(bytes.TrimSpace(version))
		for _, format := range formats {
			write := r.pack
			if format == "archive" {
				write = r.archive
			} else if r.system != "linux" {
				continue
			}
			file, err := write(format, out)
			if err != nil {
				return fmt.Errorf("%s as %s: %w", platform, format, err)
			}
			fmt.Println(file)
			made = append(made, file)
		}
	}
	slices.Sort(made)
	return writeSums(filepath.Join(out, "SHA256SUMS"), made)
}

// programNames are the binaries in every package and archive. The first supplies the commit time.
var programNames = []string{"kvorum", "kvorumctl", "kvorum-elector", "kubectl-kvorum"}

// release holds the files for one platform.
type release struct {
	root, system, architecture, version string

	programs []program
	// time is the commit time, which is used as every file's modification time.
	time  time.Time
	files []file
}

// program is a binary's installed name and source path.
type program struct{ name, path string }

// script returns the path of a package maintainer script.
func (r *release) script(name string) string {
	return filepath.Join(r.root, "deploy", "packages", name+".sh")
}

// newRelease collects the files for a platform, which has the form OS/ARCH.
func newRelease(root, dist, platform string) (*release, error) {
	system, architecture, _ := strings.Cut(platform, "/")
	suffix := "-" + system + "-" + architecture
	if system == "windows" {
		suffix += ".exe"
	}
	r := &release{
		root: root, system: system, architecture: architecture,
		// used without version control information
		time: time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC),
	}
	var built []*buildinfo.BuildInfo
	for _, name := range programNames {
		path, err := filepath.EvalSymlinks(filepath.Join(dist, name+suffix))
		if err != nil {
			return nil, err
		}
		info, err := buildinfo.ReadFile(path)
		if err != nil {
			return nil, err
		}
		r.programs, built = append(r.programs, program{name, path}), append(built, info)
	}
	var err error
	for _, s := range built[0].Settings {
		if s.Key == "vcs.time" {
			if r.time, err = time.Parse(time.RFC3339, s.Value); err != nil {
				return nil, err
			}
		}
	}
	if r.files, err = contents(root, dist); err != nil {
		return nil, err
	}
	terms, err := licenses.Text(root, built)
	r.files = append(r.files, file{terms, licensePaths})
	return r, err
}
