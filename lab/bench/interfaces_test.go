package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestInterfaceRows checks that each row has a name of its own, and runs something that exists.
func TestInterfaceRows(t *testing.T) {
	known := strings.Fields("kvorum kvorumctl etcdctl etcdutl GET GZIP POST PUT ^")
	names, calls := map[string]bool{}, map[string]bool{}
	for section, scripts := range mustParseInterfaces(interfacesText).scripts {
		if !slices.Contains(timedSections, section) {
			t.Errorf("the section %s never runs", section)
		}
		for _, step := range slices.Concat(scripts...) {
			if step.row != "" && names[step.row] {
				t.Errorf("two rows are named %s", step.row)
			}
			names[step.row] = true
			for _, check := range step.checks {
				mustParseCheck(os.Expand(check, func(string) string { return "1" }))
			}
			for _, action := range step.actions {
				words := strings.Fields(action)
				isRepeated := strings.Contains(words[0], "/")
				if words[0] == untilWord || words[0] == exit1Word || isRepeated {
					words = words[1:]
				}
				call := strings.Join(words, " ")
				calls[call] = true
				if interfaceCalls[call] == nil && !slices.Contains(known, words[0]) {
					t.Errorf("unknown action %q", action)
				}
			}
		}
	}
	for call := range interfaceCalls {
		if !calls[call] {
			t.Errorf("no row uses %q", call)
		}
	}
}

func TestCommandWithoutARowIsNamed(t *testing.T) {
	help := map[string]string{
		"etcdctl": "Usage:\n  etcdctl [command]\n\nKey-value commands\n  get    Gets\n" +
			"  lease  Leases\n\nUtility commands\n  make-mirror Mirrors\n  watch  Watches\n" +
			"  ge  A prefix of get\n\nFlags:\n  -h, --help\n",
		"etcdctl lease": "Available Commands:\n  grant  Grants\n  borrow  Borrows\n",
	}
	missing, err := mustParseInterfaces(interfacesText).uncovered("etcdctl",
		func(command string) ([]string, error) { return subcommandsIn(help[command]), nil })
	if want := []string{"etcdctl lease borrow", "etcdctl ge"}; !slices.Equal(missing, want) {
		t.Errorf("got %q, %v; want %q", missing, err, want)
	}
}

// stubSide runs sh in place of every program, and has a server that repeats the request's body.
func stubSide(t *testing.T, name string) *side {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/missing" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.Copy(w, r.Body)
	}))
	t.Cleanup(server.Close)
	cluster := &harness.Cluster{Members: []*harness.Member{
		{Member: &procs.Member{Client: server.Listener.Addr().String()}},
	}}
	return &side{
		testbed: &testbed{Cluster: cluster, dir: t.TempDir()}, name: name, http: server.Client(),
		programs: map[string]string{"sh": "/bin/sh"},
		variables: map[string]string{
			"ok": "echo a a", "fails": "echo a a; exit 1",
			"endless": "echo a a; exec cat /dev/zero",
		},
	}
}

func TestRowFailsUnlessItDidItsWork(t *testing.T) {
	s := stubSide(t, kvorumName)
	if err := os.Mkdir(s.workDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ action, check, want string }{
		{"sh <ok", "2 a", "<nil>"},
		{"sh <ok", "3 a", "2 times, expected 3"},
		{"sh <ok", "4 bytes", "<nil>"},
		{"sh <ok", "5 bytes", "4 bytes, expected 5"},
		{"sh <ok", "^b", "does not match"},
		{"sh <fails", "2 a", "exit status 1"},
		{"exit-1 sh <fails", "2 a", "<nil>"},
		{"exit-1 sh <ok", "2 a", "expected exit status 1"},
		{"until sh <endless", "2 a", "<nil>"},
		{"until sh <ok", "3 a", `lacks "a" 1 times`},
		{"POST / id=7", `id=(?P<id>\d)`, "<nil>"},
		{"4/2 POST / $id", "^7$", "<nil>"},
		{"4/2 POST / $id", "^8$", "does not match"},
		{"POST /missing 7", "^7$", "404"},
	} {
		_, err := s.run(t.Context(), c.action, []string{c.check})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s | %s: got %v, want %s", c.action, c.check, err, c.want)
		}
	}
}

func TestTextIsCountedAcrossWrites(t *testing.T) {
	const stream = "key/1 key/2 ke key/3"
	for size := 1; size <= len(stream); size++ {
		c := &textCounter{text: []byte("key/"), left: 4}
		for chunk := range slices.Chunk([]byte(stream), size) {
			_, _ = c.Write(chunk)
		}
		if c.left != 1 {
			t.Errorf("writes of %d bytes: counted %d", size, 4-c.left)
		}
	}
}

func TestInterfaceTargets(t *testing.T) {
	b := &interfaceBench{
		session: &session{progress: &progress{out: io.Discard}},
		small:   smallKeys{bulkKeys / 10, 1}, large: smallKeys{bulkKeys, 1},
		smallTimes: map[string]float64{},
	}
	b.quick = true
	table := mustParseInterfaces("[store]\nshort | POST / a | = | a\n& - | POST / a | =\n" +
		"+ bulk* | POST / a\n  | POST / a | a")
	sides := []*side{stubSide(t, kvorumName), stubSide(t, etcdName)}
	var got []string
	for _, size := range []smallKeys{b.small, b.large} {
		lines, err := b.measureScript(t.Context(), table.scripts[storeSection][0], sides, size)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range lines {
			got = append(got, fmt.Sprint(l.Condition, " ", l.AtMost))
		}
	}
	want := "short 1.2, bulk 1.2, short 1.2, short 2, bulk 1, bulk 12"
	if strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

func TestInterfaceTables(t *testing.T) {
	timed := func(row, size string, kvorum, etcd float64) line {
		return line{
			Condition: row, Metric: size, AtMost: 1.2,
			Values: map[string][]float64{kvorumName: {kvorum}, etcdName: {etcd}},
		}
	}
	got := interfaceTables([]line{
		timed("fast", "S", 1, 2), timed("slow", "S", 1, 1),
		timed("fast", "L", 1, 4), timed("slow", "L", 3, 2),
		lineAlone("linear", "L", 0, 5), lineAlone("linear", growthMetric, 12, 10),
		lineAlone("square", "L", 0, 7), lineAlone("square", growthMetric, 12, 100),
	})
	want := `
| Time relative to etcd | S | L | Growth | Targets |
|---|--:|--:|--:|---|
| ~slow~ | 1.00 | **1.50** |  | **missed** |
| ~fast~ | 0.50 | 0.25 |  | met |

| Time without a peer, ms | L | Growth | Targets |
|---|--:|--:|---|
| ~square~ | 7.0 | **100.0** | **missed** |
| ~linear~ | 5.0 | 10.0 | met |
`
	if got != strings.ReplaceAll(want, "~", "`") {
		t.Errorf("got:%s\nwant:%s", got, want)
	}
}

func TestShortCommands(t *testing.T) {
	want := map[string]bool{
		"get": true, "elect": true, "status": true, "list": false, "client-get": false,
	}
	scripts := mustParseInterfaces(interfacesText).scripts[storeSection]
	for _, step := range slices.Concat(scripts...) {
		if selected, known := want[step.row]; known {
			if delete(want, step.row); step.selected([]string{shortCommands}) != selected {
				t.Errorf("%s: want selected = %t", step.row, selected)
			}
		}
	}
	got := summarizeRatios([]rowRatio{{"a", 1.2}, {"b", 0.5}, {"c", 0.9}, {"d", 0.7}})
	if len(want) > 0 || !strings.HasSuffix(got, "median 0.80, maximum 1.20 (a)") {
		t.Errorf("rows not found: %v; summary: %s", want, got)
	}
}
