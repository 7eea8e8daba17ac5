package etcd

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the golden files")

const goldenErrors = "testdata/errors.txt"

// TestErrorTable compares the table with a golden file, which lists each error with the code and
// message that a client receives when the error is wrapped.
func TestErrorTable(t *testing.T) {
	var got bytes.Buffer
	for _, row := range table {
		s := status.Convert(Status(fmt.Errorf("put: %w", row.err)))
		fmt.Fprintf(&got, "%-45s %-18s %s\n", row.err, s.Code(), s.Message())
	}
	if *rewrite {
		if err := os.WriteFile(goldenErrors, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(goldenErrors)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the table has changed; if that is intended, run the test with -rewrite\n"+
			"got:\n"+
			"%s\n"+
			"want:\n"+
			"%s", got.String(), want)
	}
}

// withoutRow lists the errors that are never returned to an etcd client. Most occur at startup or
// stop the member.
var withoutRow = map[string]bool{
	"store.ErrNewerFormat": true, "store.ErrUnknownCommand": true,
	"store.ErrVersionDecrease": true, "member.ErrTooOld": true,
	"member.ErrNeedsRepair": true, "member.ErrOutdated": true,
	// Internal, or reported by RaftAdmin with its own messages.
	"maintenance.ErrNothingNew": true,
	"replica.ErrNoSuccessor":    true, "store.ErrMembershipChanged": true,
	// Handled by package logical, which makes all changes to the catalog.
	"store.ErrCatalogChanged": true, "store.ErrCatalogFull": true,
	// Accompanies the error of a context, whose code a client expects.
	"store.ErrReadsOpen": true,
	// Accompanies store.ErrDamaged, which has a row.
	"store.ErrIndexDiscarded": true,
	// Returned only for requests to a peer.
	"peerrpc.ErrNoReport": true, "monitor.ErrConfigMissing": true,
	"auth.ErrMalformed": true, "auth.ErrOptions": true, "replica.ErrBroken": true,
	"replica.ErrRemoved": true, "replica.ErrWiped": true, "member.ErrRemoved": true,
	"member.ErrWiped": true, "store.ErrMemberWiped": true,
	"member.ErrNoData": true, "member.ErrHasQuorum": true, "handshake.ErrLeftBehind": true,
	"handshake.ErrInitialStateMismatch": true, "member.ErrSharedURL": true,
	"handshake.ErrRehearsalOnOriginal": true,
	// Shown only in the console's log view. A transaction whose comparison fails gets a normal
	// response.
	"store.ErrCompareFailed": true,
}

// TestEveryErrorHasARow scans the sources of the lower-level packages for exported errors.
func TestEveryErrorHasARow(t *testing.T) {
	inTable := make(map[string]bool)
	for _, name := range namesIn(t, "errors.go", func(n ast.Node) (string, bool) {
		s, ok := n.(*ast.SelectorExpr)
		if !ok {
			return "", false
		}
		x, ok := s.X.(*ast.Ident)
		return fmt.Sprintf("%v.%s", x, s.Sel.Name), ok
	}) {
		inTable[name] = true
	}
	found := 0
	for _, dir := range []string{
		"kv/auth", "kv/store", "cluster/membership", "../replica", "member", "member/handshake",
		"member/keys", "member/leases", "member/local", "member/maintenance", "member/members",
		"member/monitor", "member/peerrpc", "member/request", "member/space", "member/upgrade",
	} {
		pkg, dir := filepath.Base(dir), "../../"+dir
		files, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if !strings.HasSuffix(f.Name(), ".go") || strings.HasSuffix(f.Name(), "_test.go") {
				continue
			}
			for _, name := range namesIn(t, dir+"/"+f.Name(), exportedError) {
				found++
				if name = pkg + "." + name; !inTable[name] && !withoutRow[name] {
					t.Errorf("%s has no row in the table", name)
				}
			}
		}
	}
	if found < 20 {
		t.Errorf("found only %d errors: the test cannot find the sources", found)
	}
}

// exportedError returns the name of a variable if it is an exported error.
func exportedError(n ast.Node) (string, bool) {
	spec, ok := n.(*ast.ValueSpec)
	return nameOf(spec, ok), ok && strings.HasPrefix(spec.Names[0].Name, "Err") &&
		len(spec.Names) == 1 && spec.Values != nil
}

func nameOf(spec *ast.ValueSpec, ok bool) string {
	if !ok {
		return ""
	}
	return spec.Names[0].Name
}

func namesIn(t *testing.T, path string, name func(ast.Node) (string, bool)) []string {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	ast.Inspect(f, func(n ast.Node) bool {
		if s, ok := name(n); ok {
			out = append(out, s)
		}
		return true
	})
	return out
}

func TestErrorsOutsideTheTable(t *testing.T) {
	if Status(nil) != nil {
		t.Error("nil became an error")
	}
	for _, c := range []struct {
		err  error
		code codes.Code
		text string
	}{
		{errors.New("odd"), codes.Unknown, "odd"},
		{status.Error(codes.Aborted, "from below"), codes.Aborted, "from below"},
		// The outcome is unknown because the client canceled. The cancellation takes precedence.
		{
			fmt.Errorf("%w: %w", replica.ErrUnknown, context.Canceled), codes.Canceled,
			"etcdserver: request canceled",
		},
		{
			fmt.Errorf("%w: %w", replica.ErrUnknown, local.ErrTimeout), codes.Unavailable,
			"etcdserver: request timed out",
		},
		{&store.QuotaError{}, codes.ResourceExhausted, "etcdserver: mvcc: database space exceeded"},
		{request.ErrInvalidDryRun, codes.InvalidArgument, request.ErrInvalidDryRun.Error()},
		{store.ErrInvalidQuota, codes.InvalidArgument, "invalid quota"},
		{
			fmt.Errorf("range: %w", store.ErrCompacted), codes.OutOfRange,
			"etcdserver: mvcc: required revision has been compacted",
		},
	} {
		if s := status.Convert(Status(c.err)); s.Code() != c.code || s.Message() != c.text {
			t.Errorf("%v became %v %q, want %v %q", c.err, s.Code(), s.Message(), c.code, c.text)
		}
	}
}
