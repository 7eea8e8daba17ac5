package repolint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dependencyRow matches the first column of the table in docs/internals/dependencies.md: a module
// path in backquotes.
var dependencyRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\|")

// documented returns the modules that the dependency page lists.
func documented(t *testing.T) []string {
	var out []string
	for _, match := range dependencyRow.FindAllStringSubmatch(readFile(t,
		"docs/internals/dependencies.md"),
		-1) {
		out = append(out, match[1])
	}
	if len(out) == 0 {
		t.Fatal("docs/internals/dependencies.md has no table of modules")
	}
	return out
}

// required returns the direct requirements of a go.mod file, and all of its requirements.
func required(t *testing.T, file string) (direct, all []string) {
	inBlock := ""
	for line := range strings.Lines(readFile(t, file)) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0:
			continue
		case fields[0] == ")":
			inBlock = ""
			continue
		case len(fields) == 2 && fields[1] == "(":
			inBlock = fields[0]
			continue
		case inBlock != "require" && fields[0] != "require":
			continue
		case fields[0] == "require":
			fields = fields[1:]
		}
		all = append(all, fields[0])
		if !strings.HasSuffix(strings.TrimSpace(line), "// indirect") {
			direct = append(direct, fields[0])
		}
	}
	return direct, all
}

func TestEveryDependencyHasItsReason(t *testing.T) {
	have := documented(t)
	var everything []string
	for _, file := range files(t, "go.mod") {
		direct, all := required(t, file)
		everything = append(everything, all...)
		for _, m := range direct {
			if !strings.HasPrefix(m, module) && !slices.Contains(have, m) {
				t.Errorf("%s requires %s: add it, with its purpose, to "+
					"docs/internals/dependencies.md", file, m)
			}
		}
	}
	for _, m := range have {
		if !slices.Contains(everything, m) {
			t.Errorf("no go.mod requires %s: remove it from docs/internals/dependencies.md",
				m)
		}
	}
}

// TestEveryImportIsOfADocumentedModule catches imports that an untidy go.mod lists as indirect.
func TestEveryImportIsOfADocumentedModule(t *testing.T) {
	have := documented(t)
	for _, f := range goFiles(t) {
		for importPath := range f.imports() {
			first, _, _ := strings.Cut(importPath, "/")
			if !strings.Contains(first, ".") || importPath == module ||
				strings.HasPrefix(importPath, module+"/") {
				continue
			}
			if !slices.ContainsFunc(have, func(m string) bool {
				return importPath == m || strings.HasPrefix(importPath, m+"/")
			}) {
				t.Errorf("%s imports %s: add its module, with its purpose, to "+
					"docs/internals/dependencies.md", f.path, importPath)
			}
		}
	}
}

// moduleVersion matches the end of a requirement or of a replacement in a go.mod file.
var moduleVersion = regexp.MustCompile(`(?m)(\S+) (v\d\S+)( // indirect)?$`)

// TestModulesShareVersions checks the modules that import the main module. One different version
// makes the go command compile and analyze every package that depends on it a second time.
func TestModulesShareVersions(t *testing.T) {
	versions := func(file string) map[string]string {
		out := make(map[string]string)
		for _, match := range moduleVersion.FindAllStringSubmatch(readFile(t, file), -1) {
			out[match[1]] = match[2] // the replacements come last
		}
		return out
	}
	want := versions("go.mod")
	for _, file := range files(t, "go.mod") {
		got := versions(file)
		if got[module] == "" {
			continue
		}
		for m, version := range got {
			// Kubernetes requires a newer version, and "go install" allows no replacement. The main
			// module needs x/exp only for Pebble, which kubernetes/ does not compile.
			if file == "kubernetes/go.mod" && m == "golang.org/x/exp" {
				continue
			}
			if want[m] != "" && version != want[m] {
				t.Errorf("%s has %s %s, but the main module has %s: upgrade the main module, "+
					"or add a replace directive", file, m, version, want[m])
			}
		}
	}
}

// TestServerLinksNoKubernetesModule reads go.mod, which lists every module that provides a package
// to the build, on any platform and even indirectly.
func TestServerLinksNoKubernetesModule(t *testing.T) {
	_, all := required(t, "go.mod")
	for _, m := range all {
		if within(m, "k8s.io", "sigs.k8s.io") {
			t.Errorf("go.mod requires %s: move the code that imports it to kubernetes/", m)
		}
	}
}

// TestPluginIsInstallable checks what "go install" requires of the kubectl plugin's module.
func TestPluginIsInstallable(t *testing.T) {
	const file = "kubernetes/go.mod"
	text := readFile(t, file)
	directive := regexp.MustCompile(`(?m)^\s*(replace|exclude)\b.*`).FindString(text)
	if directive != "" {
		t.Errorf(`%s has %q, which "go install" rejects: remove it`, file, directive)
	}
	// The plugin imports internal packages, which differ between any two releases.
	release := regexp.MustCompile(`(?m)^const Version = "(.+)"$`).
		FindStringSubmatch(readFile(t, "internal/util/buildinfo/buildinfo.go"))
	if release == nil {
		t.Fatal("internal/util/buildinfo/buildinfo.go has no constant Version")
	}
	if want := module + " v" + release[1]; !strings.Contains(text, "\t"+want+"\n") {
		t.Errorf("%s must require %s, the version in package buildinfo", file, want)
	}
}
