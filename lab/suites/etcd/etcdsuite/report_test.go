package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

const page = "# Page\n" +
	"| test | why |\n|---|---|\n" +
	"| `TestOld`, `TestFiles/wal` | reads etcd's files |\n" +
	"| `TestRace` | Sometimes: a real etcd fails it too |\n" +
	"| `TestMatrix/Size:_3*` | counts what members say |\n" +
	"| `TestOrders*/NoTLS/by*` | knows one order |\n"

func TestParseExceptions(t *testing.T) {
	exceptions, err := parseExceptions(page)
	if err != nil {
		t.Fatal(err)
	}
	for name, reason := range map[string]string{
		"TestOld":                "reads etcd's files",
		"TestOld/sub":            "reads etcd's files",
		"TestFiles/wal":          "reads etcd's files",
		"TestMatrix/Size:_3,_b":  "counts what members say",
		"TestOrdersA/x/NoTLS/by": "knows one order",
		"TestOrders/NoTLS/by_v":  "knows one order",
		"TestOrders/NoTLS/all":   "",
		"TestOrders/TLS/by_v":    "",
		"TestOlder":              "",
		"TestFiles":              "",
		"TestFiles/walk":         "",
		"TestMatrix/Size:_1,_b3": "",
	} {
		e, got := newReport(nil, exceptions, 0).exceptionFor(name), ""
		if e != nil {
			got = e.reason
		}
		if got != reason {
			t.Errorf("%s is excepted because %q, want %q", name, got, reason)
		}
	}
	for _, bad := range []string{
		"no table",
		"| `TestOld` |  |\n",
		"| `TestOld` | a |\n| `TestOld` | b |\n",
	} {
		if _, err := parseExceptions(bad); err == nil {
			t.Errorf("no error for %q", bad)
		}
	}
}

func TestVerdicts(t *testing.T) {
	passing := "--- PASS: TestX (0.1s)\n"
	for name, c := range map[string]struct {
		test, output  string
		status        error
		word, summary string // a nonempty summary must appear in the output, and the run must fail
	}{
		"passes": {test: "TestX", output: passing, word: "ok"},
		"fails": {test: "TestX", output: "--- FAIL: TestX (1s)\n", status: errors.New("1"),
			word: "FAILED", summary: "TestX failed"},
		"skips itself": {test: "TestX", output: "--- SKIP: TestX (0s)\n",
			word: "FAILED", summary: "TestX was skipped"},
		"panics after it passed": {
			test: "TestX", output: passing + "panic: late\n", status: errors.New("2"),
			word: "FAILED", summary: "TestX failed",
		},
		"passes and leaves a goroutine": {
			test: "TestX", output: passing + leak, status: errors.New("1"),
			word: "ok",
		},
		"runs nothing": {test: "TestX", output: "testing: warning: no tests to run\n",
			word: "FAILED", summary: "TestX failed"},
		"excepted": {test: "TestOld", output: "--- FAIL: TestOld (1s)\n", status: errors.New("1"),
			word: "excepted"},
		"excepted and skips itself": {
			test: "TestOld", output: "--- SKIP: TestOld (1s)\n", word: "excepted",
		},
		"excepted and passes": {test: "TestOld", output: "--- PASS: TestOld (1s)\n",
			word: "ok", summary: "TestOld passes: remove it"},
		"excepted and passes now and then": {
			test: "TestRace", output: "--- PASS: TestRace (1s)\n", word: "ok",
		},
		"a part is excepted": {test: "TestFiles", status: errors.New("1"),
			output: "--- FAIL: TestFiles (1s)\n    --- FAIL: TestFiles/wal (1s)\n    --- PASS: " +
				"TestFiles/other (1s)\n",
			word: "excepted"},
		"a part is excepted, another fails": {test: "TestFiles", status: errors.New("1"),
			output: "--- FAIL: TestFiles (1s)\n    --- FAIL: TestFiles/wal (1s)\n    --- FAIL: " +
				"TestFiles/other (1s)\n",
			word: "FAILED", summary: "TestFiles/other failed"},
		"an excepted part passes": {test: "TestFiles",
			output: "--- PASS: TestFiles (1s)\n    --- PASS: TestFiles/wal (1s)\n",
			word:   "ok", summary: "TestFiles/wal passes: remove it"},
	} {
		t.Run(name, func(t *testing.T) {
			exceptions, err := parseExceptions(page)
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			r := newReport(&out, exceptions, 1)
			r.add(result{
				test: test{"e2e", c.test}, parts: parseOutput(c.test, c.output, c.status == nil),
			}, nil, true)
			if !strings.Contains(out.String(), " "+c.word+" ") {
				t.Errorf("the verdict is not %q:\n%s", c.word, &out)
			}
			out.Reset()
			if good := r.finish(false); good != (c.summary == "") ||
				!strings.Contains(out.String(), c.summary) {
				t.Errorf("finish = %v, want %v and %q in:\n%s", good, c.summary == "", c.summary,
					&out)
			}
		})
	}
}

// TestEveryExceptionMustBeATest checks that unmatched exceptions fail only a full run.
func TestEveryExceptionMustBeATest(t *testing.T) {
	exceptions, err := parseExceptions(page)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if newReport(&out, exceptions, 0).finish(true) ||
		!strings.Contains(out.String(), "TestOld matches no test") {
		t.Errorf("an unmatched exception was not reported:\n%s", &out)
	}
	if !newReport(&out, exceptions, 0).finish(false) {
		t.Error("a partial run failed because of unmatched exceptions")
	}
}

func TestFailedTestIsRetried(t *testing.T) {
	var out strings.Builder
	r := newReport(&out, nil, 2)
	res := result{test: test{"e2e", "TestX"}, parts: []part{{"TestX", "FAIL"}}}
	if r.add(res, nil, false) {
		t.Error("a failed first attempt was not retried")
	}
	res.parts = []part{{"TestX", "PASS"}}
	if !r.add(res, nil, true) || !r.finish(false) {
		t.Errorf("a passing retry counted as a failure:\n%s", &out)
	}
	if v := *r.counts["e2e"]; v != (verdicts{passed: 1, second: 1}) {
		t.Errorf("counted %+v", v)
	}
	res.parts = []part{{"TestX", "FAIL"}}
	if !r.add(res, nil, true) || r.finish(false) {
		t.Error("a failed retry did not count as a failure")
	}
}

func TestCleanEnv(t *testing.T) {
	got := cleanEnv([]string{"PATH=/bin", "ETCDCTL_BIN=x", "ETCD_NAME=a", "KVORUM_BIN=y", "HOME=/"})
	if want := []string{"PATH=/bin", "HOME=/"}; !slices.Equal(got, want) {
		t.Errorf("left %q, want %q", got, want)
	}
}
