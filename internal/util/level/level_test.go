package level

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var writeDocs = flag.Bool("write-docs", false, "regenerate the manual's table of feature levels")

// manualTable converts level.go to Markdown. It checks that each constant is in its level's group.
func manualTable(t *testing.T) string {
	file, err := parser.ParseFile(token.NewFileSet(), "level.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	groups := file.Decls[1:]
	if len(groups) != Max {
		t.Fatalf("Max is %d, but there are %d levels", Max, len(groups))
	}
	table := "| Level | Supported by | Adds |\n|--:|---|---|\n| 0 | All releases | |\n"
	for i, decl := range groups {
		group, number := decl.(*ast.GenDecl), strconv.Itoa(i+1)
		var features []string
		for _, spec := range group.Specs {
			constant := spec.(*ast.ValueSpec)
			if value := constant.Values[0].(*ast.BasicLit).Value; value != number {
				t.Errorf("%s is %s, but is listed under level %s", constant.Names[0], value, number)
			}
			features = append(features, strings.TrimSpace(constant.Comment.Text()))
		}
		release := strings.Fields(group.Doc.Text())[1]
		table += fmt.Sprintf("| %s | %s | %s |\n", number, release, strings.Join(features, "; "))
	}
	return table
}

func TestLevelsAreDocumented(t *testing.T) {
	const path = "../../../docs/operations/upgrades.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`(?m)^\| Level \| Supported by .*\n(\|.*\n)+`)
	want := manualTable(t)
	if *writeDocs {
		page = table.ReplaceAllLiteral(page, []byte(want))
		if err := os.WriteFile(path, page, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(table.Find(page)) != want {
		t.Error("the table in docs/operations/upgrades.md is out of date: run make generate")
	}
}
