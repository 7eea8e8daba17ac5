package repolint

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// TestWrappersCanBeUnwrapped keeps a wrapper from hiding what is below it. The Unwrap that a file
// system inherits by embedding compiles, but skips a layer. A connection that embeds net.Conn has
// neither NetConn nor CloseWrite.
func TestWrappersCanBeUnwrapped(t *testing.T) {
	fileSystems, unwrappers := make(map[string]string), make(map[string]bool)
	for _, f := range goFiles(t) {
		if f.isTest() {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv != nil && n.Name.Name == "Unwrap" {
					receiver := strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")
					unwrappers[f.dir+"."+receiver] = true
				}
			case *ast.TypeSpec:
				if embeds(n, "vfs.FS") {
					fileSystems[f.dir+"."+n.Name.Name] = f.at(n)
				}
				if embeds(n, "net.Conn") && servesConnections(f.dir) {
					t.Errorf("%s: embed netutil.Wrapper instead of net.Conn", f.at(n))
				}
			}
		}
	}
	for name, at := range fileSystems {
		if !unwrappers[name] {
			t.Errorf("%s: add an Unwrap method that returns the embedded file system", at)
		}
	}
}

// servesConnections reports whether the connections of a package pass through a member's layers.
func servesConnections(dir string) bool {
	// Package agent wraps only the connections that a member of "kvorum up" dials.
	isClientSide := within(dir, "internal/ops", "internal/node/agent")
	return strings.HasPrefix(dir, "internal/") && !isClientSide && dir != "internal/util/netutil"
}

func embeds(spec *ast.TypeSpec, name string) bool {
	s, ok := spec.Type.(*ast.StructType)
	if !ok {
		return false
	}
	for _, field := range s.Fields.List {
		if field.Names == nil && types.ExprString(field.Type) == name {
			return true
		}
	}
	return false
}
