package main

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestQuotaCommands(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	expectOutput(t, s, "quota set --prefix /a/ --max-keys 1", 0, `\n/a/ +0 +1 +0 B +- +ok +1 +0\n$`)
	expectOutput(t, s, "put /a/1 v", 0, `OK`)
	expectOutput(t, s, "put /a/2 v", exitFailure,
		`database space exceeded: the quota of prefix "/a/" limits its keys to 1`)
	expectOutput(t, s, "alarm list", 0, `^$`)
	poll, deadline := time.Tick(10*time.Millisecond), time.Now().Add(time.Minute)
	warning := regexp.MustCompile(`a prefix quota rejected a write.*/a/`)
	for !warning.MatchString(s.log.String()) {
		if (<-poll).After(deadline) {
			t.Fatalf("no warning in:\n%s", s.log)
		}
	}
	expectOutput(t, s, "quota set --yes --prefix= --max-bytes 1KiB -o json", 0,
		`^{"id":2,"prefix":"","keys":1,"max_keys":0,"bytes":5,"max_bytes":1024}`)
	expectOutput(t, s, "quota list", 0,
		`\n"" +1 +- +5 B +1.0 KiB +ok +2 +0\n/a/ +1 +1 +5 B +- +full +1 +1\n$`)
	expectOutput(t, s, "quota update --yes --prefix= --max-keys 7", 0, `"" +1 +7 +5 B +1.0 KiB`)
	expectOutput(t, s, "quota update --yes --prefix= --max-bytes 0", 0, `"" +1 +7 +5 B +- `)
	expectOutput(t, s, "quota update --yes --prefix= --max-keys 0", exitUsage, `quota delete`)
	expectOutput(t, s, "quota update --yes --prefix=", exitUsage, `--max-keys`)
	expectOutput(t, s, "quota update --prefix /b/ --max-keys 7", exitFailure, `found no quota`)
	expectOutput(t, s, "quota delete --yes --prefix=", 0, `OK`)
	expectOutput(t, s, "quota delete --yes --prefix=", exitFailure, `has no quota`)
	for _, flags := range []string{
		"--max-keys 1", "--prefix a", "--prefix a --max-keys -1", "--prefix a --max-bytes lots",
	} {
		expectOutput(t, s, "quota set "+flags, exitUsage, `--`)
	}

	expectMetric := func(line string) {
		t.Helper()
		_, body := httpDo(t, http.MethodGet, "http://"+s.client+"/metrics", "")
		if !strings.Contains(body, "\n"+line+"\n") {
			t.Errorf("/metrics has no line %s", line)
		}
	}
	expectMetric(`kvorum_quota_rejections_total{id="1",prefix="/a/"} 1`)
	mustRun(t, []string{"--endpoints=" + s.client}, "user add root:pw", "user grant-role root root",
		"auth enable")
	expectMetric(`kvorum_quota_keys{id="1",prefix=""} 1`)
}
