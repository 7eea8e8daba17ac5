package kvtext

import (
	"bytes"
	"encoding/json"
	"runtime"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/encoding/protojson"
)

// TestTxnText parses each input and prints the request in etcd's JSON format.
func TestTxnText(t *testing.T) {
	datadriven.RunTest(t, "testdata/txn", func(t *testing.T, d *datadriven.TestData) string {
		req, err := ParseTxn(d.Input)
		if err != nil {
			return "error: " + err.Error()
		}
		text, err := protojson.Marshal(req)
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		// protojson deliberately varies its whitespace.
		var out bytes.Buffer
		if err := json.Indent(&out, text, "", " "); err != nil {
			d.Fatalf(t, "%v", err)
		}
		return out.String()
	})
}

// TestTxnTextEmptyBlocks covers etcdctl's form of a transaction without comparisons. Its empty
// first block cannot be expressed in a datadriven file.
func TestTxnTextEmptyBlocks(t *testing.T) {
	req, err := ParseTxn("\nput k v\n\nget k\n\n\n")
	if err != nil {
		t.Fatal(err)
	}
	if len(req.Compare) != 0 || len(req.Success) != 1 || len(req.Failure) != 1 {
		t.Fatalf("got %d comparisons, %d and %d operations; want 0, 1 and 1", len(req.Compare),
			len(req.Success), len(req.Failure))
	}
}

func FuzzTxnText(f *testing.F) {
	for _, seed := range []string{
		"if\nmod k = 1\nthen\nput k v\n", "mod(\"k\") = \"1\"\n\nput k v\n\nget k\n",
		"then\nget \"\\x00\" --prefix # all", "(", ")(\"", "put\n\n\n\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		req, err := ParseTxn(text)
		if err == nil && len(req.Success)+len(req.Failure) == 0 {
			t.Fatalf("%q: a transaction without operations", text)
		}
	})
}

// TestWrongInputTakesLittleMemory passes files that are not transactions.
func TestWrongInputTakesLittleMemory(t *testing.T) {
	const sizeBytes = 4 << 20
	for _, start := range []string{"", "\n", "\nput ", "\nput --", `"`} {
		for _, pattern := range []string{"\n", "a\n", "a ", "\x00"} {
			text := start + strings.Repeat(pattern, sizeBytes/len(pattern))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := ParseTxn(text)
			runtime.ReadMemStats(&after)
			if n := after.TotalAlloc - before.TotalAlloc; err == nil || n > 3*sizeBytes {
				t.Errorf("%.10q: allocated %d MiB: %.80v", text, n>>20, err)
			}
		}
	}
}
