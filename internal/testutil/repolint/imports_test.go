package repolint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers lists the directories of internal/ from bottom to top. A package may import packages of
// its own layer and of the layers before it.
var layers = []string{
	"util", "raft", "kv", "cluster", "storage", "ops", "member", "telemetry", "api",
	"lifecycle", "feature", "node", "recovery", "hammer", "cli", "testutil",
}

// libraries are the packages that programs link without the key-value server.
var libraries = []string{"client", "replica", "host", "hammer", "kubernetes/kvorum-elector"}

// serverLayers are the directories that no library may depend on, even indirectly.
var serverLayers = []string{
	"internal/kv", "internal/member", "internal/lifecycle", "internal/feature", "internal/node",
}

// forbidden lists the modules that the main module must not import, with the reason and the
// exceptions.
var forbidden = []struct {
	module, reason string
	except         func(*goFile) bool
}{
	{module: "go.etcd.io/etcd/server/v3", reason: "only bench and the system tests run etcd's server"},
	{
		module: "go.etcd.io/etcd/client/v3",
		reason: "use package client; only an embedded member returns etcd's client",
		except: func(f *goFile) bool {
			return f.dir == "." || (f.dir == "cmd/kvorum" && f.isTest()) ||
				within(f.dir, "examples/colour", "internal/testutil/embedded")
		},
	},
	{
		module: "go.etcd.io/bbolt",
		reason: "the database is Pebble; bbolt only checks snapshot files and engines in tests",
		except: func(f *goFile) bool {
			return f.isTest() && (f.dir == "host/hosttest" ||
				f.dir == "internal/storage/etcdsnap" || f.dir == "internal/feature/migration")
		},
	},
	{module: "github.com/stretchr/testify", reason: "tests use testing and datadriven"},
	{module: "github.com/hashicorp/raft", reason: "consensus is go.etcd.io/raft"},
	{module: "github.com/cockroachdb/pebble", reason: "use github.com/cockroachdb/pebble/v2"},
}

// within reports whether dir is one of roots or below one of them.
func within(dir string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool {
		return strings.HasPrefix(dir+"/", root+"/")
	})
}

// layerOf returns the position of dir in layers, or -1 if dir is in no layer.
func layerOf(dir string) int {
	return slices.IndexFunc(layers, func(l string) bool { return within(dir, "internal/"+l) })
}

// importGraph maps each directory to the directories of this repository that its non-test files
// import.
func importGraph(t *testing.T) map[string][]string {
	graph := make(map[string][]string)
	for _, f := range parseFiles(t, files(t, ".go")) {
		if f.isTest() {
			continue
		}
		targets := graph[f.dir]
		for importPath := range f.imports() {
			target, ours := strings.CutPrefix(importPath, module+"/")
			if ours && !slices.Contains(targets, target) {
				targets = append(targets, target)
			}
		}
		graph[f.dir] = targets
	}
	return graph
}

func TestLayersImportDownward(t *testing.T) {
	for dir, targets := range importGraph(t) {
		if !within(dir, "internal") {
			continue
		}
		if layerOf(dir) < 0 {
			t.Errorf("%s is in no layer: move it below one of %v", dir, layers)
			continue
		}
		for _, target := range targets {
			if layerOf(target) > layerOf(dir) {
				t.Errorf("%s imports %s, which is in a higher layer; the order is %v", dir, target,
					layers)
			}
		}
	}
}

// featureOf returns the name of the feature that dir belongs to, or "".
func featureOf(dir string) string {
	below, isFeature := strings.CutPrefix(dir, "internal/feature/")
	if !isFeature {
		return ""
	}
	name, _, _ := strings.Cut(below, "/")
	return name
}

// TestFeaturesStandAlone keeps each feature deletable. Logical clusters run whole members, so they
// are above the other features.
func TestFeaturesStandAlone(t *testing.T) {
	for dir, targets := range importGraph(t) {
		from := featureOf(dir)
		for _, target := range targets {
			to := featureOf(target)
			if from != "" && from != "logical" && to != "" && to != from {
				t.Errorf("%s imports %s: connect them through a policy of package member", dir,
					target)
			}
		}
	}
}

func TestOnlyNodeWiresFeatures(t *testing.T) {
	const wiring = "internal/node/features.go"
	opens := regexp.MustCompile(`(?m)^[^/]*\bmember\.Open\(`)
	for _, file := range files(t, ".go") {
		if strings.HasSuffix(file, "_test.go") || within(file, "internal/testutil") {
			continue
		}
		if found := opens.MatchString(readFile(t, file)); found != (file == wiring) {
			t.Errorf("%s: only %s, and always that file, calls member.Open", file, wiring)
		}
	}
}

func TestFeaturesDescribeTheirAttachment(t *testing.T) {
	for dir := range importGraph(t) {
		if dir != "internal/feature/"+featureOf(dir) {
			continue
		}
		doc := readFile(t, dir+"/doc.go")
		if !strings.Contains(doc, "// # Attachment\n") || !strings.Contains(doc, "// Elsewhere: ") {
			t.Errorf(`%s/doc.go needs a section "Attachment" with a paragraph "Elsewhere:"`, dir)
		}
	}
}

func TestLibrariesDoNotLinkTheServer(t *testing.T) {
	graph := importGraph(t)
	visited := make(map[string]bool)
	var visit func(chain []string)
	visit = func(chain []string) {
		dir := chain[len(chain)-1]
		if within(dir, serverLayers...) {
			t.Errorf("a library depends on the server: %s", strings.Join(chain, " imports "))
			return
		}
		if visited[dir] {
			return
		}
		visited[dir] = true
		for _, target := range graph[dir] {
			visit(append(slices.Clip(chain), target))
		}
	}
	for dir := range graph {
		if within(dir, libraries...) {
			visit([]string{dir})
		}
	}
	for _, library := range libraries {
		if !visited[library] {
			t.Errorf("the library %s does not exist", library)
		}
	}
}

// TestClientsDoNotLinkTheServer checks the dependencies that testdata/deps lists for kvorumctl, so
// that regenerating the list cannot accept these.
func TestClientsDoNotLinkTheServer(t *testing.T) {
	deps := strings.Fields(readFile(t, "testdata/deps/cmd-kvorumctl.txt"))
	for _, dep := range deps {
		if within(dep, "./internal/member", "./internal/kv/store", "./internal/node",
			"github.com/cockroachdb", "github.com/aws", "github.com/prometheus", "filippo.io/age",
			"go.opentelemetry.io") {
			t.Errorf("kvorumctl depends on %s: move what it needs to a package of its own", dep)
		}
	}
	if !slices.Contains(deps, "./internal/cli/keycmd") {
		t.Errorf("the list has an unexpected format: %q", deps)
	}
}

func TestOnlyTestsImportTestutil(t *testing.T) {
	for dir, targets := range importGraph(t) {
		for _, target := range targets {
			if within(target, "internal/testutil") && !within(dir, "internal/testutil", "lab") {
				t.Errorf("%s imports %s outside of a test", dir, target)
			}
		}
	}
}

// TestExamplesStandAlone checks that an example can be copied out of the repository.
func TestExamplesStandAlone(t *testing.T) {
	for dir, targets := range importGraph(t) {
		if !within(dir, "examples") {
			continue
		}
		example := "examples/" + strings.Split(dir, "/")[1]
		for _, target := range targets {
			if strings.Contains("/"+target+"/", "/internal/") ||
				within(target, "examples") && !within(target, example) {
				t.Errorf("%s imports %s: an example may import only public packages and its own",
					dir, target)
			}
		}
	}
}

// TestExecutableUsesNoTemplates keeps templates out of kvorum. They call methods by name, so the
// linker would have to keep every exported method, such as all operations of the S3 client.
func TestExecutableUsesNoTemplates(t *testing.T) {
	templates := regexp.MustCompile(`"(text|html)/template"|\.Set(Usage|Help|Version)Template\(`)
	for _, file := range files(t, ".go") {
		if strings.HasSuffix(file, "_test.go") || within(file, "examples") ||
			within(file, otherModules...) {
			continue
		}
		if use := templates.FindString(readFile(t, file)); use != "" {
			t.Errorf("%s uses %s, which enlarges the executable: use package fmt", file, use)
		}
	}
}

func TestForbiddenImports(t *testing.T) {
	for _, f := range goFiles(t) {
		for importPath := range f.imports() {
			for _, rule := range forbidden {
				if within(importPath, rule.module) && !within(importPath, rule.module+"/v2") &&
					(rule.except == nil || !rule.except(f)) {
					t.Errorf("%s imports %s: %s", f.path, importPath, rule.reason)
				}
			}
		}
	}
}
