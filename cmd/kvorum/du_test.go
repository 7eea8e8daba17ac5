package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDuCommand(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at := []string{"--endpoints=" + s.client}
	expectOutput(t, s, "du", 0, `\n0 B +0 B +0 B +0 +0 +0 +0 +\(all keys\)\n\nGrowth`)
	// Each of the first three revisions has 100 bytes, and the tombstone has 68.
	value := strings.Repeat("v", 32)
	mustRun(t, at, "put /a/1 "+value, "put /a/1 "+value, "put /b/1 "+value, "put x:y z", "del /b/1")

	expectOutput(t, s, "du", 0, `^SIZE +LIVE +HISTORY +KEYS +GROWTH +\+LIVE +\+KEYS +PREFIX
436 B +168 B +268 B +2 +\+436 B +\+168 B +\+2 +\(all keys\)
200 B +100 B +100 B +1 +\+200 B +\+100 B +\+1 +/a/1
168 B +0 B +168 B +0 +\+168 B +0 +0 +/b/1
68 B .* x:y

Growth is measured from revision 1 \(--since 1h\).
The deletes of the latest revision \(68 B\) can.*
A compaction would free 200 B. .*
undo and history .* archive.
To keep a copy of the history, .*
  kvorum compact 6 --endpoints=`+s.client+"\n$")
	expectOutput(t, s, "du /a/1", 0, `PREFIX\n200 B .* /a/1\n\n`)
	expectOutput(t, s, "du -d 0", 0, `PREFIX\n436 B .*\n\n`)
	expectOutput(t, s, "du --limit 1", 0, `/a/\n236 B +68 B +168 B +1 .* \(other\)\n\n`)
	expectOutput(t, s, "du -d 1 --sort growth --since 4", 0,
		`\)\n168 B .* \+68 B +-100 B +-1 +/b/\n.* x:y\n200 B .* 0 +0 +0 +/a/\n`)
	expectOutput(t, s, `du --quoted "x" --separator "\x79" -d 1 -o json`, 0,
		`{"name":"x:y","kind":"prefix","depth":1,"bytes":68,"live_bytes":68,`)
	expectOutput(t, s, "du /a/*", 0, `not a wildcard`)
	expectOutput(t, s, "du --since 99", exitFailure, `future revision`)
	for _, flags := range []string{
		"--depth -1", "--depth 17", "--limit 1001", "--sort name", "--separator=", "--since soon",
	} {
		expectOutput(t, s, "du "+flags, exitUsage, `--`)
	}
	expectOutput(t, s, "du /a/ /b/", exitUsage, `at most one PREFIX`)

	mustRun(t, at, "compact 6")
	expectOutput(t, s, "du", 0, `\n236 B +168 B +68 B (?s:.*)from revision 6 \(20\S+\), not from`)
	expectOutput(t, s, "du --since 2 -o json", 0, `"since_revision":6,.*"since_shortened":true`)

	mustRun(t, at, "user add root:pw", "user grant-role root root", "user add ada:pw", "role add a",
		"role grant-permission a read /a/ --prefix", "user grant-role ada a", "auth enable")
	expectOutput(t, s, "du /a/ --user=ada:pw", 0, `\n100 B .* /a/1\n`)
	expectOutput(t, s, "du / --user=ada:pw", exitDenied, `du /: .*permission denied`)
	expectOutput(t, s, "du --user=ada:pw", exitDenied, `du: .*denied: specify a PREFIX`)
	mustRun(t, at, "put x:y z --user=root:pw")
	expectOutput(t, s, "du --user=root:pw", 0, `kvorum compact 7 --endpoints=\S+ --user=root\n$`)
}

func TestDuOmitsSmallKeys(t *testing.T) {
	s := startServed(t, "http")
	at := []string{"--endpoints=" + s.client}
	value := strings.Repeat("v", 100)
	for i := range 11 {
		mustRun(t, at, fmt.Sprintf("put /a/%x %s", i, value))
	}
	expectOutput(t, s, "du /a/", 0, `PREFIX\n.* /a/\n\n.*\n.* add --all`)
	expectOutput(t, s, "du /a/ -a", 0, `/a/\n(168 B .* /a/.\n){11}\n`)
	mustRun(t, at, "put /b/1 v", "put /a/large "+strings.Repeat(value, 3))
	expectOutput(t, s, "du --limit 3", 0, `/a/\n.* /a/large\n.* \(other\)\n.* /b/\n\n`)
}

// TestDuIsCharged uses a prefix without keys, for which the member still passes all history.
func TestDuIsCharged(t *testing.T) {
	s := startServed(t, "http")
	at := "--endpoints=" + s.client
	var keys strings.Builder
	for i := range 640 {
		fmt.Fprintf(&keys, "K%d=v\n", i)
	}
	file := filepath.Join(t.TempDir(), "keys.env")
	if err := os.WriteFile(file, []byte(keys.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, []string{at}, "subtree import --prefix /a/ "+file, "del --prefix /a/", "du /none/")
	// The 1,280 revisions cost 10, and the request itself 1. That is 0.003 per second.
	prefix := base64.StdEncoding.EncodeToString([]byte("/none/"))
	expectOutput(t, s, "top --last 1h -o json", 0, prefix+`"[^}]*"cost_per_second":0\.003`)
}

func TestDuExplainsNoSpace(t *testing.T) {
	s := startServed(t, "http", "--quota-backend-bytes=200000")
	at := "--endpoints=" + s.client
	var rejected result
	for i := 0; i < 100 && rejected.status == 0; i++ {
		rejected = runLine(t, "", "put", fmt.Sprint("/log/", i%2), strings.Repeat("v", 9000), at)
	}
	if !strings.Contains(rejected.errOut, "kvorum du") {
		t.Errorf("the error does not suggest du: %v", rejected)
	}
	var sizes struct{ Rows []struct{ Bytes int64 } }
	r := runLine(t, "", "du", "-o", "json", at)
	if err := json.Unmarshal([]byte(r.out), &sizes); err != nil {
		t.Fatal(r, err)
	}
	const emptyBytes = 20 << 10 // the size of a database without keys
	expectOutput(t, s, "status -o json", exitFailure,
		fmt.Sprintf(`"db_size_bytes":%d\b`, sizes.Rows[0].Bytes+emptyBytes))
}
