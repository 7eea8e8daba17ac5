package main

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// expectOutput runs a command line and matches its output against a regular expression.
func expectOutput(t *testing.T, s *served, line string, status int, pattern string) {
	t.Helper()
	r := runLine(t, "", append(strings.Fields(line), "--endpoints="+s.client)...)
	if r.status != status || !regexp.MustCompile(pattern).MatchString(r.out+r.errOut) {
		t.Errorf("%s: %v\nwant status %d and %s", line, r, status, pattern)
	}
}

func TestHistoryCommand(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at := []string{"--endpoints=" + s.client}
	// The lock service writes its key, l/7, on behalf of the client.
	mustRun(t, at, "lease grant 60 --id 7", "put a/1 "+strings.Repeat("v", 50))
	if status, body := httpDo(t, http.MethodPost, "http://"+s.client+"/v3/lock/lock",
		`{"name":"bA==","lease":7}`); status != http.StatusOK {
		t.Fatal(status, body)
	}
	mustRun(t, at, "lease revoke 7", "user add root:pw", "user grant-role root root",
		"user add ada:pw", "role add a", "role grant-permission a readwrite a/ --prefix",
		"user grant-role ada a", "auth enable")
	mustRun(t, append(at, "--user=ada:pw"), "del a/1")

	const time, client = ` +20\S+ +`, ` +127\.0\.0\.1:\d+`
	expectOutput(t, s, "history a/1 --user=ada:pw", 0,
		`^REVISION +TIME +CHANGE +USER +CLIENT +VALUE\n`+
			`5`+time+`delete +ada`+client+`\n2`+time+`put +-`+client+` +v{40}\.\.\. \(50 B\)\n$`)
	expectOutput(t, s, "history a/1 --user=ada:pw --limit=1", 0, `add --before 5\n$`)
	expectOutput(t, s, "history a/1 --user=ada:pw --before=5 -o json", 0,
		`^{"changes":\[{"type":"put","revision":2,"version":1,"value":"v{50}","attribution":{"time`)
	expectOutput(t, s, "history l/7 --user=root:pw", 0,
		`\n4`+time+`delete \(lease revoked\) +-`+client+`\n3`+time+`put +-`+client)
	expectOutput(t, s, "history l/7 --user=ada:pw", exitDenied, `permission denied`)
	expectOutput(t, s, "history a/2 --user=ada:pw", exitFailure, `no changes found`)
	expectOutput(t, s, "history a/1 --user=ada:pw --before=2", exitFailure, `omit --before`)
	mustRun(t, append(at, "--user=root:pw"), "compact 5")
	expectOutput(t, s, "compact 5 --user=root:pw", exitFailure, `is already discarded\n$`)
	expectOutput(t, s, "history l/7 --user=root:pw", exitFailure,
		`before revision 5 has been compacted`)
}

func TestHistorySummarizesLargeRevisions(t *testing.T) {
	s := startServed(t, "http")
	at := []string{"--endpoints=" + s.client}
	importKeys := func(prefix string, n int) {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, "K%02d=x\n", i)
		}
		r := runLine(t, text.String(), "subtree", "import", "-", "--prefix", prefix, at[0])
		if r.status != 0 {
			t.Fatal(r)
		}
	}
	mustRun(t, at, "put a/first 1")    // revision 2
	importKeys("a/few/", 3)            // 3
	importKeys("a/many/", 30)          // 4
	mustRun(t, at, "del --prefix a/m") // 5
	mustRun(t, at, "put a/last 1")     // 6

	const (
		row     = `[^\n]*\n`
		deletes = `5 +20\S+ +30 deletes +- +127\S+ +a/many/K\.\.\.\n`
		puts    = `4 +20\S+ +30 puts ` + row
		hint    = `large [^\n]* add --since 5 --before 6 --limit 0\n`
		latest  = `^REVISION` + row + `6 ` + row + deletes + puts
	)
	for flags, want := range map[string]string{
		"":          latest + `(3 ` + row + `){3}2 ` + row + hint + `$`,
		"--limit 3": latest + hint + `to show older changes, add --before 4\n$`,
		// Revision 3 does not fit, and is left whole for the next page.
		"--limit 5":                      latest + hint + `to show older changes, add --before 4\n$`,
		"--limit 2 --before 4":           `^REVISION` + row + `3 +\S+ +3 puts ` + row + `2 `,
		"--since 5 --before 6 --limit 0": `^REVISION` + row + `(5 +\S+ +delete ` + row + `){30}$`,
		"--before 6 --limit 1 -o json": `^{"changes":\[{"type":"summary","revision":5,` +
			`"attribution":{[^}]*},"puts":0,"deletes":30,"prefix":"a/many/K"}\],"more":true,`,
		"--before 6 --limit 30 -o json": `^{"changes":\[({"type":"delete"[^}]*}},?){30}\],`,
	} {
		expectOutput(t, s, "history a/ --prefix "+flags, 0, want)
	}
}
