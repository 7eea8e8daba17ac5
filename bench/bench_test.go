package main

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"

	"github.com/kvorum/kvorum/interop/programs"
)

// toolOutput is abridged output of etcd's benchmark tool.
const toolOutput = `
Summary:
  Total:	0.5 secs.
  Slowest:	0.2 secs.
  Requests/sec:	20000.25

Response time histogram:
  0.0001 [1]	|

Latency distribution:
  10% in 0.001 secs.
  50% in 0.0025 secs.
  95% in 0.05 secs.
  99% in 0.1 secs.
  99.9% in 0.15 secs.
`

func TestParseReport(t *testing.T) {
	got, done, err := parseReport(toolOutput)
	want := sample{Throughput: 20000.25, P50: 2500 * time.Microsecond, P99: 100 * time.Millisecond}
	if err != nil || got != want || done != 10000 {
		t.Errorf("got %+v, %d requests, %v", got, done, err)
	}
	if _, _, err := parseReport(toolOutput +
		"\nError distribution:\n  [3]\tetcdserver: too many requests\n"); !errors.Is(err,
		errFailedRequests) || !strings.Contains(err.Error(), "too many") {
		t.Errorf("failed requests: %v", err)
	}
	if _, _, err := parseReport("dial error"); err == nil {
		t.Error("a report without results was accepted")
	}
}

func TestParseHammer(t *testing.T) {
	text := `{"runs":[{"all":{"done":7,"refused":0,"unknown":0,"throughput_per_second":3.5,` +
		`"latency":{"p50_ns":1000,"p99_ns":2000},"answered":{"p50_ns":900,"p99_ns":1500}}}]}`
	want := toolSample{sample{Throughput: 3.5, P50: 1000, P99: 2000}, 900, 1500}
	if got, err := parseHammer([]byte(text)); err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, bad := range []string{"", "{}", strings.Replace(text, `"refused":0`, `"refused":1`, 1)} {
		if _, err := parseHammer([]byte(bad)); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestParseReportOfTwoKinds(t *testing.T) {
	slower := strings.NewReplacer("20000.25", "1000", "0.0025", "0.5", "0.1 secs",
		"0.9 secs").Replace(toolOutput)
	got, done, err := parseReport("Total Read Ops: 5\nDetails:" + toolOutput +
		"Total Write Ops: 5\nDetails:" + slower)
	want := sample{Throughput: 21000.25, P50: 500 * time.Millisecond, P99: 900 * time.Millisecond}
	if err != nil || got != want || done != 10500 {
		t.Errorf("got %+v, %d requests, %v", got, done, err)
	}
}

func TestCountingCodec(t *testing.T) {
	event := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), Value: make([]byte, 300)}}
	data, err := countingCodec{}.Marshal(&pb.WatchResponse{
		Header: stubHeader(), WatchId: 5, Events: []*mvccpb.Event{event, event, event},
	})
	if err != nil {
		t.Fatal(err)
	}
	var n eventCount
	if err := (countingCodec{}).Unmarshal(data, &n); err != nil || n != 3 {
		t.Errorf("got %d events, %v", n, err)
	}
	if err := (countingCodec{}).Unmarshal(mem.BufferSlice{mem.SliceBuffer{0xff}}, &n); err == nil {
		t.Error("a malformed response was accepted")
	}
}

func TestParseLibrary(t *testing.T) {
	text := `BenchmarkCommands/counter-2         	 2774596	       718.4 ns/op	   1391931 commands/s
BenchmarkCommands/counter-2         	 1000000	      1561 ns/op	    640724 commands/s	     429 B/op	       1 allocs/op
BenchmarkCommands/store-2           	   96856	     11778 ns/op	     84903 commands/s
`
	got, err := parseLibrary(text)
	if err != nil || !slices.Equal(got[0].Values["kvorum"], []float64{1391931, 640724}) ||
		!slices.Equal(got[1].Values["kvorum"], []float64{84903}) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := parseLibrary("PASS"); err == nil {
		t.Error("output without results was accepted")
	}
}

func TestSpread(t *testing.T) {
	id := func(f float64) float64 { return f }
	for _, c := range []struct {
		in   []float64
		want spread
	}{
		{[]float64{7}, spread{7, 7, 7}},
		{[]float64{5, 1, 3}, spread{3, 1, 5}},
		{[]float64{4, 1, 3, 2}, spread{2.5, 1, 4}},
	} {
		if got := spreadOf(c.in, id); got != c.want {
			t.Errorf("%v: got %v, want %v", c.in, got, c.want)
		}
	}
	if got := ratio(spread{Median: 3}, spread{Median: 2}); got != 1.5 {
		t.Errorf("ratio %v", got)
	}
	if got := ratio(spread{Median: 3}, spread{}); got != 0 {
		t.Errorf("ratio with a zero divisor is %v", got)
	}
}

func TestRunOrder(t *testing.T) {
	names := []string{"a", "b", "c"}
	if got := strings.Join(runOrder(names, 0), "") + strings.Join(runOrder(names, 1), "") +
		strings.Join(runOrder(names, 2), ""); got != "abccbaabc" {
		t.Errorf("got %s", got)
	}
	if got := strings.Join(rotate(names, 1), "") +
		strings.Join(rotate(names, 3), ""); got != "bcaabc" {
		t.Errorf("got %s", got)
	}
}

func TestCommandLine(t *testing.T) {
	got := strings.Join(puts(1000, 100, 5000, 8, 77, 256).commandLine([]string{"a:1", "b:2"}), " ")
	want := "--endpoints=a:1,b:2 --conns=100 --clients=1000 --precise put --sequential-keys " +
		"--key-size=8 --key-space-size=77 --val-size=256 --total=5000"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestReplaceSection(t *testing.T) {
	m := marks{"<!-- begin -->", "<!-- end -->"}
	doc := "before\n" + m.begin + "\nold\n" + m.end + "\nafter\n"
	got, err := m.replace(doc, "\nnew\n")
	want := "before\n" + m.begin + "\nnew\n" + m.end + "\nafter\n"
	if err != nil || got != want {
		t.Errorf("got %q, %v", got, err)
	}
	for _, bad := range []string{"", m.begin, m.end + m.begin} {
		if _, err := m.replace(bad, "x"); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestDiskBytes(t *testing.T) {
	dir := t.TempDir()
	for path, size := range map[string]int{
		"member/wal/0.wal": 8192, "member/snap/db": 4096, "raftlog/x": 4096, "wal-notes": 4096,
	} {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.Repeat("x", size)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	state, log, err := diskBytes(dir)
	if err != nil || state != 8192 || log != 12288 {
		t.Errorf("state %d, log %d, %v", state, log, err)
	}
}

func TestCommitOfAGivenExecutable(t *testing.T) {
	t.Setenv(programs.KvorumVariable, "some/kvorum")
	if got := commit(t.Context(), ".."); !strings.HasPrefix(got, "unknown") {
		t.Errorf("got %q", got)
	}
}

func TestRowsAreBounded(t *testing.T) {
	quick, full := rows(true), rows(false)
	for i := range full {
		if quick[i].load.total*10 != full[i].load.total ||
			!reflect.DeepEqual(quick[i].name, full[i].name) {
			t.Errorf("row %s: %d and %d requests", full[i].name, quick[i].load.total,
				full[i].load.total)
		}
	}
}

func TestHammerLines(t *testing.T) {
	at := func(d time.Duration) []toolSample {
		return []toolSample{{sample: sample{P50: d, P99: d}}}
	}
	c := comparison{rate: 200, samples: map[string][]toolSample{
		etcdsTool: at(10 * ms), ownTool: at(11 * ms), etcdsToolAgain: at(9 * ms),
	}}
	got := lineTable(c.lines(), false)
	for _, want := range []string{
		"p50, hammer relative to etcd's tool | 1.10 |  |  | 0.95 to 1.05: **missed**",
		"p99, hammer relative to etcd's tool | 1.10 |  |  | 0.85 to 1.15: met",
		"p50, etcd's tool relative to itself | 0.90",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in %s", want, got)
		}
	}
}
