package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	root := flag.String("root", "..", "root of the repository")
	dist := flag.String("dist", "../dist", "input directory with NAME-linux-ARCH for kvorum, "+
		"kvorumctl, kvorum-elector, etcdctl and etcdutl; output goes to its images/ subdirectory")
	platforms := flag.String("platforms", "linux/amd64", "space-separated platforms")
	only := flag.String("only", "",
		"comma-separated images to build, or all (default those without a shell)")
	flag.Parse()
	if err := run(*root, *dist, strings.Fields(*platforms), *only); err != nil {
		fmt.Fprintln(os.Stderr, "images:", err)
		os.Exit(1)
	}
}

// run writes the selected images for each platform, and their checksums.
func run(root, dist string, platforms []string, only string) error {
	selected, err := selectImages(only)
	if err != nil {
		return err
	}
	version, err := readVersion(root)
	if err != nil {
		return err
	}
	out := filepath.Join(dist, "images")
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	var sums bytes.Buffer
	for _, platform := range platforms {
		arch, isLinux := strings.CutPrefix(platform, "linux/")
		if !isLinux {
			return fmt.Errorf("unsupported platform %q: expected linux/ARCH", platform)
		}
		for _, d := range selected {
			name := fmt.Sprintf("%s-%s-%s.tar", d.name, version, arch)
			img, err := d.build(inputs{root: root, dist: dist, version: version, arch: arch})
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			sum, err := save(filepath.Join(out, name), img)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			fmt.Fprintf(&sums, "%x  %s\n", sum, name)
			fmt.Printf("%s  %s\n", filepath.Join(out, name), img.reference)
		}
	}
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), sums.Bytes(), 0o644)
}

func selectImages(only string) (selected []definition, err error) {
	if only == "" || only == "all" {
		return slices.DeleteFunc(slices.Clone(definitions), func(d definition) bool {
			return d.shell != nil && only == ""
		}), nil
	}
	for name := range strings.SplitSeq(only, ",") {
		i := slices.IndexFunc(definitions, func(d definition) bool { return d.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown image %q: expected kvorum, kvorum-etcd, "+
				"kvorum-etcd-shell, kvorum-bitnami-etcd or kvorum-elector", name)
		}
		selected = append(selected, definitions[i])
	}
	return selected, nil
}

var versionConstant = regexp.MustCompile(`(?m)^const Version = "(.+)"$`)

// readVersion reads Kvorum's version from the source, because the binaries may be built for another
// architecture.
func readVersion(root string) (string, error) {
	path := filepath.Join(root, "internal", "util", "buildinfo", "buildinfo.go")
	text, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("failed to read the version: %w", err)
	}
	match := versionConstant.FindSubmatch(text)
	if match == nil {
		return "", fmt.Errorf("%s does not declare the constant Version", path)
	}
	return string(match[1]), nil
}

// save writes an image archive and returns its SHA-256 checksum.
func save(path string, img image) ([]byte, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if err := errors.Join(img.writeArchive(io.MultiWriter(f, sum)), f.Close()); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return sum.Sum(nil), nil
}
