package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/retry"
)

// securedCluster has three members with configuration files, mutual TLS and authentication.
type securedCluster struct {
	t       *testing.T
	dir     string
	ca      *certtest.Authority
	members [3]served
}

func startSecuredCluster(t *testing.T) *securedCluster {
	c := &securedCluster{t: t, dir: filepath.Join(t.TempDir(), "it's here")}
	must(t)(nil, os.Mkdir(c.dir, 0o700))
	c.ca = certtest.NewAuthority(t, c.dir, "ca")
	own := c.ca.Issue("member", "member", "127.0.0.1")
	c.ca.Issue("root", "root")
	c.ca.IssueDue("app", "app")
	var initial []string
	for i := range c.members {
		m := &c.members[i]
		m.client, m.peer = "https://"+freeAddress(t), "https://"+freeAddress(t)
		initial = append(initial, fmt.Sprintf("n%d=%s", i, m.peer))
	}
	security := fmt.Sprintf("{cert-file: %q, key-file: %q, trusted-ca-file: %q, "+
		"client-cert-auth: true}", own.Cert, own.Key, c.ca.File)
	for i := range c.members {
		m, name := &c.members[i], fmt.Sprint("n", i)
		certtest.Replace(t, c.path(name+".yaml"), fmt.Appendf(nil, `name: %s
data-dir: %q
listen-client-urls: %s
listen-peer-urls: %s
initial-cluster: %s
bcrypt-cost: 4
client-transport-security: %s
peer-transport-security: %[6]s
zone: z%[7]d
`, name, c.path(name), m.client, m.peer, strings.Join(initial, ","), security, i/2))
		m.args = []string{"serve", "--config-file=" + c.path(name+".yaml")}
		m.run(t)
	}
	for _, line := range []string{
		"status --wait", "user add root:pw", "user add app:pw", "user grant-role root root",
		"auth enable",
	} {
		expect(t, 0, c.as("root", line+" --timeout=1m"))
	}
	return c
}

func (c *securedCluster) path(name string) string { return filepath.Join(c.dir, name) }

// as returns a client command that uses the first member and the certificate of a user.
func (c *securedCluster) as(user, line string) []string {
	return append(strings.Fields(line), "--endpoints="+c.members[0].client, "--cacert="+c.ca.File,
		"--cert="+c.path(user+".crt"), "--key="+c.path(user+".key"))
}

// remedy waits for a finding that has a command, and returns the command's arguments.
func (c *securedCluster) remedy(code health.Code, flags string) []string {
	for deadline := time.Now().Add(2 * time.Minute); ; retry.For(c.t.Context(), time.Second/10) {
		r := runLine(c.t, "", c.as("root", "status -o json "+flags)...)
		var rows []memberops.Status
		_ = json.Unmarshal([]byte(r.out), &rows) // there are none while the member starts
		for _, row := range rows {
			for _, f := range row.Findings {
				if f.Code == code && f.Commands != nil {
					return f.Commands[0].Args[1:]
				}
			}
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("no command for %s: %v", code, r)
		}
	}
}

func TestRemediesOnASecuredCluster(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	reference, err := os.ReadFile("../../docs/reference/health.md")
	must(t)(nil, err)
	t.Chdir(t.TempDir()) // for the snapshots
	c := startSecuredCluster(t)
	c.checkRestart()
	c.checkNetwork()
	c.runAllCommands(string(reference))

	c.members[0].halt()
	manifests, _ := filepath.Glob(c.path("n0/state/db-*/MANIFEST-*"))
	for _, path := range manifests {
		must(t)(nil, os.Truncate(path, 0))
	}
	c.members[0].run(t)
	repair := c.remedy(health.DatabaseUnreadable, "--user=root:pw --timeout=2s")
	if r := runLine(t, "pw\n", repair...); !strings.Contains(r.out, "n0 is repaired") {
		t.Fatal(repair, r)
	}

	c.members[1].halt()
	c.members[2].halt()
	expect(t, 0, c.remedy(health.QuorumLost, ""), "Procedure: recover")
}

func TestRemedyMovesALogicalCluster(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	c := startSecuredCluster(t)
	expect(t, 0, c.as("root", "cluster create shop --client-name=shop --timeout=1m"))
	spare := served{args: []string{
		"serve", "--name=n3", "--zone=z2", "--learner", "--data-dir=" + c.path("n3"),
		"--join=" + c.members[0].peer, "--join-user=root:pw",
		"--listen-client-urls=https://" + freeAddress(t),
		"--listen-peer-urls=https://" + freeAddress(t),
	}}
	for _, prefix := range []string{"--", "--peer-"} {
		spare.args = append(spare.args, prefix+"cert-file="+c.path("member.crt"),
			prefix+"key-file="+c.path("member.key"), prefix+"trusted-ca-file="+c.ca.File,
			prefix+"client-cert-auth")
	}
	spare.run(t)
	awaitResult(t, 0, c.as("root", "status"), "kvorum cluster move")
	expect(t, 0, c.remedy(health.ZoneCritical, "--timeout=1m"), "cluster shop to", "n0", "n2", "n3")
}

// checkRestart edits the file of a running member.
func (c *securedCluster) checkRestart() {
	t, file := c.t, c.path("n1.yaml")
	original, err := os.ReadFile(file)
	must(t)(nil, err)
	for line, want := range map[string]string{
		"election-timeout: 1":                                "--election-timeout",
		"audit-log: missing/audit":                           "--audit-log",
		"log-outputs: [missing/log]":                         "--log-outputs",
		"listen-metrics-urls: " + c.members[1].peer:          "two listeners",
		"wal-dir: elsewhere":                                 "without --wal-dir",
		"auth-token: jwt,sign-method=RS256,priv-key=missing": "authentication",
	} {
		certtest.Replace(t, file, []byte(string(original)+line))
		expect(t, 1, []string{"check", "config", file}, want)
		awaitResult(t, 1, c.as("root", "status --can-stop=n1"), want)
	}
	if r := runLine(t, "", c.as("app", "status --can-stop=n1")...); r.status != 1 ||
		strings.Contains(r.out, "n1.yaml") || strings.Contains(r.out, "missing") {
		t.Error("without the root role:", r)
	}
	certtest.Replace(t, file, fmt.Appendf(original, "data-dir: %q", c.path("n0")))
	expect(t, 0, []string{"check", "config", file}, "the data of member n0, not n1")
	certtest.Replace(t, file, original)
	awaitResult(t, 0, c.as("root", "status --can-stop=n1"), "n1 can stop")
	awaitResult(t, 0, c.as("root", "status"), `of the client "CN=app"`)
}

func (c *securedCluster) checkNetwork() {
	t, peer := c.t, c.members[1].peer
	check := func(args ...string) []string {
		return append([]string{"check", "network", "--count=1", "--limit=1h"}, args...)
	}
	expect(t, 0, check(peer), "pass --config-file")
	expect(t, 1, check(peer, "--peer-trusted-ca-file="+c.ca.File), "would fail to connect")
	expect(t, 1, check(strings.Replace(peer, "https", "http", 1)), "requires TLS")
	c.ca.IssueExpired("member", "member", "127.0.0.1")
	expect(t, 1, check(peer), "expired")
	c.ca.Issue("member", "member", "127.0.0.1")
}

// runAllCommands adds each documented finding to the cluster's real facts, and runs
// each distinct command.
func (c *securedCluster) runAllCommands(reference string) {
	t := c.t
	expect(t, 0, c.as("root", "status --bundle=bundle.json"))
	var bundle struct{ Facts health.Facts }
	text, err := os.ReadFile("bundle.json")
	must(t)(nil, cmp.Or(err, json.Unmarshal(text, &bundle)))
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)`").FindAllStringSubmatch(reference,
		-1) {
		bundle.Facts.Root.Members[1].Observe(health.Observation{Code: health.Code(row[1])})
	}
	all, ran := health.Assess(bundle.Facts).Findings, make(map[string]bool)
	all.AddClientFlags(c.as("root", ""))
	for _, f := range all {
		if f.Command == "" || ran[f.Command] {
			continue
		}
		ran[f.Command] = true
		r := runLine(t, "", f.Commands[0].Args[1:]...)
		// These commands also fail if the machine is slow, or if there is nothing to do.
		harmless := regexp.MustCompile(`\(limit |Procedure: none|reports a witness`).MatchString(r.out)
		if r.status != 0 && !harmless {
			t.Errorf("%s: %s: %v", f.Code, f.Command, r)
		}
	}
	if len(ran) < 10 {
		t.Errorf("too few commands: %v", ran)
	}
}
