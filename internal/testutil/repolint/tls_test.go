package repolint

import (
	"go/ast"
	"testing"
)

// TestOnePlaceBuildsTLSConfigurations forbids tls.Config literals outside package tlsconfig,
// where they could omit a certificate check.
func TestOnePlaceBuildsTLSConfigurations(t *testing.T) {
	for _, f := range goFiles(t) {
		name, imported := f.imports()["crypto/tls"]
		if f.isTest() || !imported || f.dir == "internal/util/tlsconfig" {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			literal, ok := n.(*ast.CompositeLit)
			if !ok {
				return true
			}
			if s, ok := literal.Type.(*ast.SelectorExpr); ok && s.Sel.Name == "Config" {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == name {
					t.Errorf("%s: tls.Config literal: use internal/util/tlsconfig, which applies "+
						"the same certificate checks everywhere", f.at(literal))
				}
			}
			return true
		})
	}
}
