package main

import (
	"fmt"
	"go/format"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/txtar"
)

const loadMode = packages.NeedName | packages.NeedFiles | packages.NeedTypes |
	packages.NeedImports | packages.NeedSyntax |
	packages.NeedTypesInfo | packages.NeedExportFile | packages.NeedModule

// importable returns the packages of the module in root that another module can import.
func importable(root string) (paths []string, err error) {
	pkgs, err := packages.Load(
		&packages.Config{Mode: packages.NeedName | packages.NeedFiles, Dir: root}, "./...")
	for _, p := range pkgs {
		internal := slices.Contains(strings.Split(p.PkgPath, "/"), "internal")
		if !internal && p.Name != "main" && len(p.GoFiles) > 0 {
			paths = append(paths, p.PkgPath)
		}
	}
	return paths, err
}

// load returns the importable packages of the module in root.
func load(root string) ([]*packages.Package, error) {
	paths, err := importable(root)
	if err != nil {
		return nil, err
	}
	return loadPaths(root, paths, nil)
}

func loadPaths(
	root string, paths []string, overlay map[string][]byte,
) ([]*packages.Package, error) {
	pkgs, err := packages.Load(
		&packages.Config{Mode: loadMode, Dir: root, Overlay: overlay}, paths...)
	if err != nil {
		return nil, err
	}
	for _, p := range pkgs {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}
	}
	slices.SortFunc(
		pkgs,
		func(a, b *packages.Package) int { return strings.Compare(a.PkgPath, b.PkgPath) },
	)
	return pkgs, nil
}

func writeAPI(root, file string) error {
	pkgs, err := load(root)
	if err != nil {
		return err
	}
	a := &txtar.Archive{
		Comment: []byte(
			"The exported Go API, for tools/goapi: declarations without comments and bodies.\n",
		),
	}
	for _, p := range pkgs {
		source, err := declare(p.Types)
		if err != nil {
			return fmt.Errorf("%s: %w", p.PkgPath, err)
		}
		a.Files = append(a.Files, txtar.File{Name: p.PkgPath, Data: source})
	}
	return os.WriteFile(file, txtar.Format(a), 0o644)
}

// declarer writes the exported declarations of one package as Go that compiles.
type declarer struct {
	pkg     *types.Package
	imports map[string]string // package name by import path
	todo    []*types.TypeName // types still to be declared
	seen    map[*types.TypeName]bool
	out     strings.Builder
}

// declare returns the source of a package with the exported API of pkg.
func declare(pkg *types.Package) ([]byte, error) {
	d := &declarer{pkg: pkg, imports: make(map[string]string), seen: make(map[*types.TypeName]bool)}
	scope := pkg.Scope()
	for _, name := range scope.Names() { // sorted
		if o := scope.Lookup(name); o.Exported() {
			d.object(o)
		}
	}
	for len(d.todo) > 0 { // includes unexported types that the API refers to
		o := d.todo[0]
		d.todo = d.todo[1:]
		d.typeName(o)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "package %s\n", pkg.Name())
	for _, path := range slices.Sorted(maps.Keys(d.imports)) {
		fmt.Fprintf(&b, "import %s %q\n", d.imports[path], path)
	}
	b.WriteString(d.out.String())
	return format.Source([]byte(b.String()))
}

func (d *declarer) object(o types.Object) {
	switch o := o.(type) {
	case *types.TypeName:
		d.enqueue(o)
	case *types.Const:
		kind := ""
		if b, ok := o.Type().(*types.Basic); !ok || b.Info()&types.IsUntyped == 0 {
			kind = d.text(o.Type())
		}
		fmt.Fprintf(&d.out, "const %s %s = %s\n", o.Name(), kind, o.Val().ExactString())
	case *types.Var:
		fmt.Fprintf(&d.out, "var %s %s\n", o.Name(), d.text(o.Type()))
	case *types.Func:
		d.function("", o)
	}
}

func (d *declarer) function(receiver string, f *types.Func) {
	signature := strings.TrimPrefix(d.text(f.Signature()), "func")
	fmt.Fprintf(&d.out, "func %s%s%s { panic(0) }\n", receiver, f.Name(), signature)
}

func (d *declarer) typeName(o *types.TypeName) {
	if o.IsAlias() {
		fmt.Fprintf(&d.out, "type %s = %s\n", o.Name(), d.text(types.Unalias(o.Type())))
		return
	}
	named := o.Type().(*types.Named)
	fmt.Fprintf(&d.out, "type %s %s\n", o.Name(), d.text(named.Underlying()))
	for m := range named.Methods() {
		if m.Exported() {
			d.function("("+d.text(m.Signature().Recv().Type())+") ", m)
		}
	}
}

// enqueue schedules a type of this package for declaration.
func (d *declarer) enqueue(o *types.TypeName) {
	if o.Pkg() == d.pkg && !d.seen[o] {
		d.seen[o] = true
		d.todo = append(d.todo, o)
	}
}

// text formats t as Go source, without unexported fields.
func (d *declarer) text(t types.Type) string {
	if s, ok := t.(*types.Struct); ok {
		t = visible(s)
	}
	d.visit(t)
	return types.TypeString(t, func(p *types.Package) string {
		if p == d.pkg {
			return ""
		}
		if d.imports[p.Path()] == "" {
			name := p.Name()
			for slices.Contains(slices.Collect(maps.Values(d.imports)), name) {
				name += "_"
			}
			d.imports[p.Path()] = name
		}
		return d.imports[p.Path()]
	})
}

// visible replaces all unexported fields with one placeholder that preserves comparability.
func visible(s *types.Struct) *types.Struct {
	var fields []*types.Var
	var tags []string
	var hidden types.Type
	for i := range s.NumFields() {
		f := s.Field(i)
		if f.Exported() || f.Embedded() {
			fields, tags = append(fields, f), append(tags, s.Tag(i))
		} else if !types.Comparable(f.Type()) {
			hidden = types.NewSlice(types.Typ[types.Int])
		} else if hidden == nil {
			hidden = types.Typ[types.Int]
		}
	}
	if hidden != nil {
		fields, tags = append(fields, types.NewField(0, nil, "_", hidden, false)), append(tags, "")
	}
	return types.NewStruct(fields, tags)
}

// visit enqueues the types of this package that t refers to.
func (d *declarer) visit(t types.Type) {
	switch t := t.(type) {
	case *types.Alias:
		d.enqueue(t.Obj())
	case *types.Named:
		d.enqueue(t.Obj())
		for a := range t.TypeArgs().Types() {
			d.visit(a)
		}
	case *types.Pointer:
		d.visit(t.Elem())
	case *types.Slice:
		d.visit(t.Elem())
	case *types.Array:
		d.visit(t.Elem())
	case *types.Chan:
		d.visit(t.Elem())
	case *types.Map:
		d.visit(t.Key())
		d.visit(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			d.visit(f.Type())
		}
	case *types.Signature:
		for v := range t.Params().Variables() {
			d.visit(v.Type())
		}
		for v := range t.Results().Variables() {
			d.visit(v.Type())
		}
	case *types.Interface:
		for m := range t.ExplicitMethods() {
			d.visit(m.Signature())
		}
		for e := range t.EmbeddedTypes() {
			d.visit(e)
		}
	}
}
