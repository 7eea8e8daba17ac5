package repolint

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// corePackages run unchanged in the simulator, so their behavior must depend only on their input.
var corePackages = []string{"replica/core", "replica/group", "replica/raftlog",
	"internal/raft/driver",
	"internal/kv/mvcc", "internal/kv/mvcc/internal/record", "internal/kv/mvcc/internal/index",
	"internal/kv/mvcc/internal/read", "internal/kv/store"}

// coreForbidden lists, by import path, the names that introduce a clock, randomness or I/O. A nil
// list forbids the import itself.
var coreForbidden = map[string][]string{
	"time": {
		"Now", "Since", "Until", "After", "AfterFunc", "Tick", "NewTicker", "NewTimer", "Sleep",
	},
	"math/rand":    nil,
	"math/rand/v2": nil,
	"crypto/rand":  nil,
	"os":           nil,
	"os/exec":      nil,
	"os/signal":    nil,
	"io/ioutil":    nil,
	"net":          nil,
	"net/http":     nil,
	"syscall":      nil,
}

// coreAllowed maps each exception, in the form "file construct", to its reason.
var coreAllowed = map[string]string{
	"internal/raft/driver/mailbox.go select":   "wakes a goroutine without blocking",
	"internal/raft/driver/changes.go select":   "polls for a result without blocking",
	"internal/raft/driver/proposals.go select": "polls for a result without blocking",
	"internal/kv/store/read.go select": "limits concurrent checksum computations, which " +
		"only readers request",
	"internal/kv/store/prune.go select": "wakes and stops the pruner, which a " +
		"deterministic store does not run",
	"internal/kv/store/prune.go time.Now":       "paces the pruner",
	"internal/kv/store/prune.go time.Since":     "paces the pruner",
	"internal/kv/store/prune.go time.NewTicker": "waits for the pruner",
	"internal/kv/store/prune.go time.After":     "paces the pruner",
	"internal/kv/store/compactfiles.go select":  "ends the wait for a compaction of Pebble",
	"internal/kv/store/indexer.go select": "wakes and stops the indexer, which a " +
		"deterministic store does not run",
	"internal/kv/store/indexer.go time.Now":   "paces the indexer",
	"internal/kv/store/indexer.go time.Since": "paces the indexer",
	"internal/kv/store/indexer.go time.After": "paces the indexer",
	"internal/kv/store/upkeep.go select": "wakes and stops the upkeep, which a deterministic " +
		"store does not run",
	"internal/kv/store/keepcorrupt.go syscall":    "names EXDEV, an error of the injected disk",
	"internal/kv/store/metrics.go go":             "reads sizes, which no applied entry depends on",
	"internal/kv/store/metrics.go time.AfterFunc": "limits the wait for those sizes",
	"internal/kv/store/upkeep.go time.After":      "paces the upkeep",
	"internal/kv/store/salvage.go crypto/rand":    "marks lost values during an offline salvage",
}

// violation is one use of a forbidden construct.
type violation struct {
	file, what, at string
}

func coreViolations(f *goFile) []violation {
	var out []violation
	found := func(what string, n ast.Node) {
		out = append(out, violation{file: f.path, what: what, at: f.at(n)})
	}
	names := make(map[string][]string) // local name of the package -> forbidden names in it
	for _, spec := range f.ast.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		list, forbidden := coreForbidden[importPath]
		switch {
		case forbidden && list == nil:
			found(importPath, spec)
		case forbidden:
			names[f.imports()[importPath]] = list
		}
	}
	ast.Inspect(f.ast, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found("go", n)
		case *ast.SelectStmt:
			found("select", n)
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && slices.Contains(names[x.Name], n.Sel.Name) {
				found(x.Name+"."+n.Sel.Name, n)
			}
		}
		return true
	})
	return out
}

func TestCoreIsPure(t *testing.T) {
	used := make(map[string]bool)
	for _, f := range goFiles(t) {
		if f.isTest() || !slices.Contains(corePackages, f.dir) {
			continue
		}
		for _, b := range coreViolations(f) {
			key := b.file + " " + b.what
			used[key] = true
			if coreAllowed[key] == "" {
				t.Errorf("%s: %s in a core package: inject it through Config, or move it to the "+
					"calling package", b.at, b.what)
			}
		}
	}
	for key := range coreAllowed {
		if !used[key] {
			t.Errorf("the exception %q is unused: remove it", key)
		}
	}
}
