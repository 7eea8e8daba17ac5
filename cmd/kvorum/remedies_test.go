package main

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// securedCluster has three members with configuration files, mutual TLS and authentication.
type securedCluster struct {
	t       *testing.T
	dir     string
	ca      *certtest.Authority
	members [3]served
}

func startSecuredCluster(t *testing.T, flags ...string) *securedCluster {
	installKvorum(t)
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
quota-backend-bytes: 1000000
client-transport-security: %s
peer-transport-security: %[6]s
zone: z%[7]d
`, name, c.path(name), m.client, m.peer, strings.Join(initial, ","), security, i/2))
		m.args = append([]string{"serve", "--config-file=" + c.path(name+".yaml")}, flags...)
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

// remedy waits for a finding that has a command, and returns the command.
func (c *securedCluster) remedy(code health.Code, flags string) string {
	for deadline := time.Now().Add(2 * time.Minute); ; wait.For(c.t.Context(), time.Second/10) {
		r := runLine(c.t, "", c.as("root", "status -o json "+flags)...)
		var rows []memberops.Status
		_ = json.Unmarshal([]byte(r.out), &rows) // there are none while the member starts
		for _, row := range rows {
			for _, f := range row.Findings {
				if f.Code == code && f.Commands != nil {
					return f.Command
				}
			}
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("no command for %s: %v", code, r)
		}
	}
}

// paste runs a printed command in a shell until its output, followed by "exit N", matches a
// pattern. On a busy machine, an election can fail an attempt.
func (c *securedCluster) paste(line, pattern string) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; wait.For(c.t.Context(), time.Second/2) {
		cmd := exec.CommandContext(c.t.Context(), "sh", "-c", line+"; echo exit $?")
		cmd.Dir, cmd.Stdin = c.t.TempDir(), strings.NewReader("pw\n")
		out, err := cmd.CombinedOutput()
		if regexp.MustCompile("(?s)" + pattern).Match(out) {
			c.t.Log(line)
			return
		}
		if err != nil || bytes.HasSuffix(out, []byte("exit 2\n")) || time.Now().After(deadline) {
			c.t.Fatalf("%s: want %q, but got %v:\n%s", line, pattern, err, out)
		}
	}
}

func TestRemediesOnASecuredCluster(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	c := startSecuredCluster(t)
	c.checkRestart()
	c.checkNetwork()
	c.runAllCommands()

	awaitResult(t, 0, c.as("root", "put k v"), "")
	awaitResult(t, 1, c.as("root", "put k "+strings.Repeat("x", 1<<20)), "space exceeded")
	c.paste(c.remedy(health.NoSpace, ""), "compacted.*exit 0")
	awaitResult(t, 0, c.as("root", "put k v"), "")

	c.members[0].halt()
	manifests, _ := filepath.Glob(c.path("n0/state/db-*/MANIFEST-*"))
	for _, path := range manifests {
		must(t)(nil, os.Truncate(path, 0))
	}
	c.members[0].run(t)
	repair := c.remedy(health.DatabaseUnreadable, "--user=root:pw --timeout=2s")
	c.paste(repair, "n0 is repaired.*exit 0")

	c.members[1].halt()
	c.members[2].halt()
	c.paste(c.remedy(health.QuorumLost, "--timeout=5s"), "Procedure: recover.*exit 0")
}

func TestRemedyMovesALogicalCluster(t *testing.T) {
	testrun.RequireFull(t)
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
	c.paste(c.remedy(health.ZoneCritical, ""), "cluster shop to( n[023],?){3}.*exit 0")
}

// checkRestart edits the file of a running member.
func (c *securedCluster) checkRestart() {
	t, file := c.t, c.path("n1.yaml")
	original, err := os.ReadFile(file)
	must(t)(nil, err)
	for line, want := range map[string]string{
		"archiv: ./backup":                                   "did you mean archive?",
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
	awaitResult(t, 1, c.as("root", "check production"), "restart_would_fail: n1")
	own := c.members[1].client
	plaintext := "advertise-client-urls: " + own + "\nlisten-client-urls: http" + own[len("https"):]
	for _, edit := range [][2]string{
		{fmt.Sprintf("data-dir: %q", c.path("n0")), "the data of member n0, not n1"},
		{"zoone: a", "(key: zoone, line: "},
		{"force-new-cluster: true", "removes all other members"},
		{"advertise-client-urls: " + strings.Replace(own, ".1:", ".2:", 1), "would reject"},
		{plaintext, "no listener has the scheme and port of " + own},
	} {
		text := string(original)
		if edit[0] == plaintext { // a duplicate key must not turn TLS off
			text = strings.Replace(text, "listen-client-urls:", "#", 1)
		}
		certtest.Replace(t, file, []byte(text+edit[0]))
		expect(t, 0, []string{"check", "config", file}, edit[1])
	}
	awaitResult(t, 1, c.as("root", "status --can-stop=n1"), "would have no listener")
	certtest.Replace(t, file, fmt.Appendf(original, "archive: %q", c.path("backup")))
	expect(t, 0, []string{"check", "config", file}, "backup does not exist")
	must(t)(nil, os.Mkdir(c.path("backup"), 0o700)) // fails if the check has created it
	certtest.Replace(t, c.path("n1/.archive"),
		fmt.Appendf(nil, `{"location": %q, "mount": %[1]q}`, c.path("backup")))
	expect(t, 1, []string{"check", "config", file}, "not mounted")
	must(t)(nil, os.Remove(file))
	awaitResult(t, 0, c.as("root", "status --can-stop=n1"), "file no longer exists")
	certtest.Replace(t, file, original)
	awaitResult(t, 0, c.as("root", "status --can-stop=n1"), "n1 can stop")
	awaitResult(t, 0, c.as("root", "status"), `of the client "CN=app"`)
}

func (c *securedCluster) checkNetwork() {
	t, peer := c.t, c.members[1].peer
	check := func(args ...string) []string {
		return append([]string{"check", "network", "--count=1", "--limit=1h"}, args...)
	}
	// This server ends the handshake before it presents a certificate.
	broken := httptest.NewUnstartedServer(nil)
	broken.TLS = &tls.Config{MaxVersion: tls.VersionTLS10}
	broken.StartTLS()
	defer broken.Close()
	expect(t, 1, check(broken.URL, "--config-file="+c.path("n0.yaml")), "would fail to connect")
	awaitResult(t, 0, check(peer), "pass --config-file")
	awaitResult(t, 1, check(peer, "--peer-trusted-ca-file="+c.ca.File), "would fail to connect")
	awaitResult(t, 1, check(strings.Replace(peer, "https", "http", 1)), "requires TLS")
	c.ca.IssueExpired("member", "member", "127.0.0.1")
	awaitResult(t, 1, check(peer), "expired")
	certtest.NewAuthority(t, c.dir, "other").Issue("member", "member", "127.0.0.1")
	// Only a new connection fails, so the member must notice the file itself.
	status := append(c.as("root", "status"), "--cacert="+c.path("other.crt"))
	c.paste("kvorum "+health.Command{Args: status}.String(), "is not signed by a CA in")
	c.ca.Issue("member", "member", "127.0.0.1")
}

// runAllCommands adds every finding to the real facts of the root and of a logical cluster. It runs
// each distinct command that a user with or without the root role then sees, also within a remedy.
func (c *securedCluster) runAllCommands() {
	t := c.t
	expect(t, 0, c.as("root", "cluster create shop --client-name=shop --machines=n0"))
	facts := c.facts(1)
	observed := []health.Observation{{Code: "from_a_later_release"}}
	sources, _ := filepath.Glob("../../internal/cluster/health/*.go")
	for _, path := range sources {
		text, err := os.ReadFile(path)
		must(t)(nil, err)
		for _, code := range regexp.MustCompile(` Code = "(\w+)"`).FindAllSubmatch(text, -1) {
			observed = append(observed, health.Observation{Code: health.Code(code[1])})
		}
	}
	facts.Root.Members[1].Observe(observed...)
	shop := &facts.Logical[0]
	shop.Members = append(shop.Members, health.Member{Name: "n1", Observed: observed})
	all := health.Assess(*facts).Findings
	facts.Redact()
	all = append(all, health.Assess(*facts).Findings...)
	all.AddClientFlags(c.as("root", ""))
	var lines []string
	for _, f := range all {
		lines = append(lines, f.Command)
		lines = append(lines, remedyCommand.FindAllString(f.Message+`"`+f.Remedy, -1)...)
	}
	slices.Sort(lines)
	if lines = slices.Compact(lines)[1:]; len(lines) < 20 { // the first one is empty
		t.Errorf("too few commands: %q", lines)
	}
	for _, line := range lines {
		// Some commands also fail if the machine is slow, or if there is nothing to do.
		c.paste(line, `exit 0|\(limit |Procedure: none|reports a witness`)
	}
}

var remedyCommand = regexp.MustCompile(`kvorum [^"]+`)

// facts returns the facts of the cluster, once they cover a number of logical clusters.
func (c *securedCluster) facts(logical int) *health.Facts {
	t := c.t
	var bundle struct{ Facts health.Facts }
	facts := &bundle.Facts
	for try := 0; try == 0 || len(facts.Logical) < logical ||
		facts.Root.Members[1].Setup == nil; try++ {
		if try == 10 { // on a busy machine, a member's report can be late
			t.Fatalf("incomplete facts: %+v", facts)
		}
		file := filepath.Join(t.TempDir(), "bundle.json")
		awaitResult(t, 0, c.as("root", "status"), "")
		runLine(t, "", append(c.as("root", "status"), "--bundle="+file)...)
		text, err := os.ReadFile(file)
		must(t)(nil, cmp.Or(err, json.Unmarshal(text, &bundle)))
	}
	return facts
}

// relayedCommands returns the formats of the commands in the errors that findings relay.
func relayedCommands(t *testing.T) (all []string) {
	// This joins the lines of a string, and drops the errors with which a member exits.
	skipped := regexp.MustCompile(`(?s)" ?\+\s+"|return refuse\(.*?\)\s*\n`)
	for _, name := range []string{
		"lifecycle/decide", "member/handshake/lineage", "feature/autopilot/replace",
		"feature/backup/archiver", "feature/backup/location", "feature/backup/mount",
		"feature/logical/contested", "raft/witnessctl/status", "../replica/archive/diverged",
		"../replica/archive/recorder", "../replica/archive/catalog",
	} {
		text, err := os.ReadFile("../../internal/" + name + ".go")
		must(t)(nil, err)
		found := regexp.MustCompile(`\\"kvorum [^"]+"`).FindAll(skipped.ReplaceAll(text, nil), -1)
		if found == nil {
			t.Errorf("%s has no command", name)
		}
		for _, quoted := range found {
			all = append(all, strings.Trim(string(quoted), `\"`))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestRelayedCommandsOnASecuredCluster(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	prod, backup := t.TempDir(), filepath.Join(t.TempDir(), "it's a backup")
	expect(t, 0, []string{"init", prod, "a=127.0.0.1", "--archive=/mnt/backup/kvorum"})
	key := "--archive-key=" + filepath.Join(prod, "archive.key")
	c := startSecuredCluster(t, "--archive="+backup, key)
	awaitResult(t, 0, []string{"archive", "status", backup, key}, "")
	root := c.facts(0).Root
	printed := func(code health.Code, format string, args ...any) string {
		root.Members[1].Observed = []health.Observation{
			{Code: code, Detail: `"` + fmt.Sprintf(format, args...) + `"`},
		}
		all := root.Findings().Where(func(f health.Finding) bool { return f.Code == code })
		all.AddClientFlags(c.as("root", ""))
		return remedyCommand.FindString(fmt.Sprint(all))
	}
	var replace, remove string
	for _, format := range relayedCommands(t) {
		switch format {
		case "kvorum archive accept %s":
			c.paste(printed(health.BackupFailing, format, textutil.ShellWord(backup)), "exit 0")
		case "kvorum member replace %s %s":
			replace = printed(health.Waiting, format, root.Members[2].ID, c.members[2].peer)
		case "kvorum member remove %[2]s":
			remove = printed(health.RepairBlocked, format, nil, root.Members[1].ID)
		default:
			c.paste(printed(health.Waiting, "%s", format), "Usage:.*exit 0|Procedure: none")
		}
	}

	lost := &c.members[2]
	lost.halt()
	must(t)(nil, os.RemoveAll(c.path("n2")))
	var replacing sync.WaitGroup
	defer replacing.Wait()
	replacing.Go(func() { c.paste(replace, ".exit 0") })
	awaitResult(t, 0, c.as("root", "member list"), "not started")
	lost.args = append(lost.args, "--join="+c.members[0].peer)
	lost.run(t)
	replacing.Wait()
	c.paste(remove, ".exit 0")
}
