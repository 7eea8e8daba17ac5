package main

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
)

const (
	maintainer = "Kvorum maintainers <https://github.com/kvorum/kvorum/issues>"
	summary    = "strongly consistent, replicated key-value store"
)

// File types, as nfpm names them.
const (
	regular       = "file"
	configuration = "config|noreplace" // local edits are preserved on upgrade
	license       = "license"
	documentation = "doc"
)

// file is a file that is shipped with the binaries.
type file struct {
	text []byte
	paths
}

// paths holds a file's location in a deb, an rpm and an archive. An empty path omits the file.
type paths struct{ deb, rpm, archive string }

var licensePaths = paths{
	"/usr/share/doc/kvorum/copyright", "/usr/share/licenses/kvorum/LICENSE", "LICENSE",
}

// everywhere returns paths with the same location for deb and rpm.
func everywhere(at, archive string) paths { return paths{at, at, archive} }

// contents returns all files except the binaries and licenses.
func contents(root, dist string) (out []file, err error) {
	const doc = "/usr/share/doc/kvorum/"
	for _, f := range []struct {
		from string
		paths
	}{
		{
			"deploy/packages/kvorum.yaml",
			everywhere("/etc/kvorum/kvorum.yaml", "systemd/kvorum.yaml"),
		},
		{"deploy/systemd/kvorum.service", everywhere("/usr/lib/systemd/system/kvorum.service", "")},
		{"deploy/systemd/kvorum.service", paths{archive: "systemd/kvorum.service"}},
		{
			"deploy/packages/sysusers.conf",
			everywhere("/usr/lib/sysusers.d/kvorum.conf", "systemd/sysusers.conf"),
		},
		{
			"deploy/systemd/kvorum.yaml",
			everywhere(doc+"examples/one-of-three.yaml", "systemd/one-of-three.yaml"),
		},
		{
			"deploy/monitoring/alerts.yaml",
			everywhere(doc+"examples/alerts.yaml", "monitoring/alerts.yaml"),
		},
		{
			"deploy/monitoring/dashboard.json",
			everywhere(doc+"examples/dashboard.json", "monitoring/dashboard.json"),
		},
		{"CHANGELOG.md", paths{doc + "changelog.gz", doc + "CHANGELOG.md", "CHANGELOG.md"}},
	} {
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(f.from)))
		if err != nil {
			return nil, err
		}
		if f.deb != "" { // packages install the binaries in /usr/bin
			text = bytes.ReplaceAll(text, []byte("/usr/local/bin/"), []byte("/usr/bin/"))
		}
		out = append(out, file{text, f.paths})
	}
	for name, at := range completions("kvorum", "kvorumctl") {
		text, err := os.ReadFile(filepath.Join(dist, "completions", name))
		if err != nil {
			return nil, err
		}
		at.archive = "completions/" + name
		out = append(out, file{text, at})
	}
	pages, err := os.ReadDir(filepath.Join(dist, "man"))
	if err != nil {
		return nil, err
	}
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(dist, "man", page.Name()))
		if err != nil {
			return nil, err
		}
		out = append(out, file{
			text, everywhere("/usr/share/man/man1/"+page.Name()+".gz", "man/"+page.Name()),
		})
	}
	return out, nil
}

// completions maps each generated shell completion file of the programs to its install paths.
func completions(programs ...string) map[string]paths {
	all := make(map[string]paths)
	for _, name := range programs {
		all[name+".bash"] = everywhere("/usr/share/bash-completion/completions/"+name, "")
		all[name+".zsh"] = paths{
			deb: "/usr/share/zsh/vendor-completions/_" + name,
			rpm: "/usr/share/zsh/site-functions/_" + name,
		}
		all[name+".fish"] = everywhere("/usr/share/fish/vendor_completions.d/"+name+".fish", "")
		all[name+".ps1"] = paths{}
	}
	return all
}

// in returns the file's path, type and contents in a package of the given format. The contents are
// compressed if the path ends in .gz.
func (f file) in(format string) (at, kind string, text []byte) {
	at, kind = f.deb, regular
	if format == "rpm" {
		at = f.rpm
	}
	switch {
	case strings.HasPrefix(at, "/etc/"):
		kind = configuration
	case format != "rpm":
	case strings.HasPrefix(at, "/usr/share/licenses/"):
		kind = license
	case strings.HasPrefix(at, "/usr/share/doc/"), strings.HasPrefix(at, "/usr/share/man/"):
		kind = documentation
	}
	if !strings.HasSuffix(at, ".gz") {
		return at, kind, f.text
	}
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression) // the level is valid
	_, _ = w.Write(f.text)                                     // writing to a buffer cannot fail
	_ = w.Close()
	return at, kind, packed.Bytes()
}
