package repolint

import (
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	pebbleModule = "github.com/cockroachdb/pebble/v2"
	// pebbleBoundary has the handles for Pebble's objects. Its package comment gives the reason.
	pebbleBoundary = "internal/util/pebbledb"
)

// pebbleImporters lists the packages that may import Pebble's engine, with the reason.
var pebbleImporters = map[string]string{
	pebbleBoundary:                  "the boundary",
	"internal/kv/store":             "configures, scrubs and salvages its database",
	"host/internal/storage":         "configures its database",
	"internal/testutil/divergetest": "changes the database of a stopped member",
}

// isPebbleEngine reports whether an import path, or a name qualified by one, belongs to Pebble.
// Package vfs does not count: it is part of the public API, and does not depend on the engine.
func isPebbleEngine(name string) bool {
	return strings.HasPrefix(name, pebbleModule) && !strings.HasPrefix(name, pebbleModule+"/vfs")
}

func TestFewPackagesImportPebble(t *testing.T) {
	unused := maps.Clone(pebbleImporters)
	for _, f := range goFiles(t) {
		for importPath := range f.imports() {
			if f.isTest() || !isPebbleEngine(importPath) {
				continue
			}
			delete(unused, f.dir)
			if pebbleImporters[f.dir] == "" {
				t.Errorf("%s imports %s: use %s", f.path, importPath, pebbleBoundary)
			}
		}
	}
	for dir := range unused {
		t.Errorf("%s does not import Pebble: remove it from pebbleImporters", dir)
	}
}

// TestPebbleStaysBehindItsBoundary follows what the compiler reads when a package uses an exported
// name: the fields and the method signatures of each type, including the private ones.
func TestPebbleStaysBehindItsBoundary(t *testing.T) {
	g := declarationGraph{mentions: make(map[string][]string)}
	for _, f := range goFiles(t) {
		if !f.isTest() && pebbleImporters[f.dir] != "" {
			g.addFile(f)
		}
	}
	if !slices.Contains(g.exported, module+"/internal/kv/store.Store") {
		t.Fatal("the exported names do not include store.Store")
	}
	for _, route := range g.routes(g.exported, isPebbleEngine) {
		t.Errorf("every user of an exported name would compile Pebble's generics: %s: use a "+
			"handle of %s, or turn the method into a function", route, pebbleBoundary)
	}
}

// TestConfigsDoNotReachTheServer applies the same rule to the configurations, which many commands
// use without running a member. Reaching the server and its store costs each such package most of
// a CPU second.
func TestConfigsDoNotReachTheServer(t *testing.T) {
	g := declarationGraph{mentions: make(map[string][]string)}
	for _, f := range goFiles(t) {
		if !f.isTest() {
			g.addFile(f)
		}
	}
	const internal = module + "/internal/"
	configs := []string{
		internal + "member.Config", internal + "node.Config", internal + "node/config.Config",
	}
	isServer := func(name string) bool {
		return name == internal+"member.Server" || name == internal+"kv/store.Store"
	}
	if len(g.routes([]string{internal + "node.Node"}, isServer)) == 0 {
		t.Fatal("the search does not find the server of node.Node")
	}
	for _, route := range g.routes(configs, isServer) {
		t.Errorf("every user of a configuration would compile the server's generics: %s: pass "+
			"it as an argument, or turn the method into a function", route)
	}
}

// declarationGraph connects top-level names, qualified by their import paths.
type declarationGraph struct {
	// mentions lists the names in a declaration, outside of function bodies. A method's signature
	// counts for its receiver.
	mentions map[string][]string
	exported []string
}

// routes returns the chains of declarations that lead from one of the roots to a target.
func (g *declarationGraph) routes(roots []string, isTarget func(name string) bool) []string {
	var routes []string
	directories := regexp.MustCompile(`\S*/`)
	visited := make(map[string]bool)
	var visit func(chain []string)
	visit = func(chain []string) {
		name := chain[len(chain)-1]
		switch {
		case isTarget(name):
			routes = append(routes, directories.ReplaceAllString(strings.Join(chain, " > "), ""))
		case !visited[name]:
			visited[name] = true
			for _, next := range g.mentions[name] {
				visit(append(slices.Clip(chain), next))
			}
		}
	}
	for _, name := range roots {
		visit([]string{name})
	}
	return routes
}

func (g *declarationGraph) addFile(f *goFile) {
	for _, declaration := range f.ast.Decls {
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			switch {
			case d.Recv != nil:
				g.add(f, receiverName(d.Recv.List[0].Type), d.Type)
			case f.dir != pebbleBoundary: // its functions are the way across
				g.add(f, d.Name, d.Type)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					g.add(f, s.Name, s.Type)
				case *ast.ValueSpec:
					if s.Type != nil {
						g.add(f, s.Names[0], s.Type)
					}
				}
			}
		}
	}
}

func receiverName(receiver ast.Expr) (name *ast.Ident) {
	for n := range ast.Preorder(receiver) {
		if id, ok := n.(*ast.Ident); ok && name == nil {
			name = id
		}
	}
	return name
}

// add records the names that a type expression in the declaration of name mentions.
func (g *declarationGraph) add(f *goFile, name *ast.Ident, expression ast.Expr) {
	paths := make(map[string]string)
	for importPath, local := range f.imports() {
		if importPath == pebbleModule && local == "v2" {
			local = "pebble"
		}
		paths[local] = importPath
	}
	own := module + "/" + f.dir + "."
	from := own + name.Name
	if name.IsExported() {
		g.exported = append(g.exported, from)
	}
	var inspect func(n ast.Node) bool
	inspect = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field: // its own names are not references
			ast.Inspect(n.Type, inspect)
		case *ast.SelectorExpr:
			if local, ok := n.X.(*ast.Ident); ok {
				g.mentions[from] = append(g.mentions[from], paths[local.Name]+"."+n.Sel.Name)
			}
		case *ast.Ident:
			g.mentions[from] = append(g.mentions[from], own+n.Name)
		default:
			return true
		}
		return false
	}
	ast.Inspect(expression, inspect)
}
