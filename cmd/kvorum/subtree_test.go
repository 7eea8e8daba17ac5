package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
)

// TestSubtree runs a scenario in the format of TestScenarios, but against a real member.
func TestSubtree(t *testing.T) {
	s := newServe(t, t.TempDir())
	s.start(t)
	t.Setenv(clientflags.EndpointsEnv, "http://"+s.client)
	dir := t.TempDir() + string(os.PathSeparator)
	const path = "../../internal/ops/subtree/testdata/commands.txt"
	datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
		line, stdin, _ := strings.Cut(d.Input, "\n")
		r := runLine(t, stdin, strings.Fields(strings.ReplaceAll(line, "TMP/", dir))...)
		out := regexp.MustCompile(`resume \S+`).ReplaceAllString(r.String(), "resume PLAN")
		return strings.ReplaceAll(out, " --endpoints=http://"+s.client, "")
	})
}

func TestSubtreeWithAuthentication(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at, url := "--endpoints="+s.client, "http://"+s.client
	addUsers(t, []string{at}, "--new-user-password=alicepw")
	const root, alice, bob = "--user=root:rootpw", "--user=alice:alicepw", "--user=bob:bobpw"
	// Alice may not read the quota, or the keys between her prefixes.
	mustRun(t, []string{at, root}, "role grant-permission ra readwrite c/t/ --prefix",
		"quota set --prefix c/ --max-keys 3", "role grant-permission ra readwrite d/ --prefix",
		"role add rb", "role grant-permission rb readwrite a --from-key", "user add bob:bobpw",
		"user grant-role bob rb")
	const hold = `{"key":"YS9sb2Nr","lease":7}` // a/lock
	wantStatus(t, 200, "root:rootpw", "POST", url+"/v3/lease/grant", `{"ID":7,"TTL":600}`)
	wantStatus(t, 200, "alice:alicepw", "POST", url+"/v3/kv/put", hold)
	for _, c := range []struct{ user, line, stdin, want string }{
		{alice, "import -", `{"a/x": 1, "c/t/x": 1, "c/t/y": 1}`, "3 created"},
		{alice, "import - --prefix c/t/ --prune --max-txn-ops 1", `{"v": 1, "w": 1}`, "2 deleted"},
		{root, "copy a/ backup/", "", "Omitted 1 key with a lease; see --keep-leases"},
		{root, "rename a/ moved/", "", "could make its lease expire"},
		{bob, "copy a/ backup2/", "", "Omitted 1 key with a lease"},
		// Alice, who holds the lease, may write these destinations.
		{root, "copy a/ d/1/", "", "3 created"},
		{alice, "copy a/ d/2/", "", "3 created"},
		{alice, "rename d/2/ d/3/", "", "3 deleted"},

		{root, "import - --prefix /svc/", "prefix: /api\nport: 80", "2 created"},
		{root, "import - --prefix /api/", "prefix: /api\nport: 80", "could be a key or the prefix"},
		{root, "import -", "prefix: /api\nport: 80", "could be a key or the prefix"},
	} {
		r := runLine(t, c.stdin, append(strings.Fields("subtree "+c.line), at, c.user)...)
		if !strings.Contains(r.String(), c.want) {
			t.Errorf("%s: got %v, want %q", c.line, r, c.want)
		}
	}
	mustRun(t, []string{at, root}, "quota set --prefix c/ --max-keys 2")
	if r := runLine(t, "", "status", at, root); r.status != 0 ||
		!strings.Contains(r.String(), "a full prefix quota rejects writes under c/") {
		t.Errorf("status with a full quota: %v", r)
	}
	mustRun(t, []string{at, alice}, "lease keep-alive 7 --once")
	mustRun(t, []string{at, root}, "subtree rename a/ moved/ --keep-leases")
}

func TestScriptNeedsYesWhereAUserIsPrompted(t *testing.T) {
	s := newServe(t, t.TempDir())
	s.start(t)
	for _, c := range []struct {
		stdin string
		args  []string
	}{
		{"yes\n", []string{"del", "", "--prefix"}},
		{"", []string{"del", "", "--from-key", "--compact"}},
		{"{}", []string{"subtree", "import", "-", "--prefix=/app/", "--prune"}},
		{`{"/x": 2}`, []string{"subtree", "import", "-", "--prefix=/app", "--prune"}},
		{"x=2", []string{"subtree", "import", "-", "--prefix=/", "--prune"}}, // from $UNSET/
		{`{"prefix": "/app/", "keys": [{"key": "/app/x", "value": "2"}]}`,
			[]string{"subtree", "import", "-"}},
		{"", []string{"subtree", "rename", "/app", "/new"}},
	} {
		mustRun(t, s.command(), "put /app/x 1", "put /apple/pie 1")
		all := s.command("get", "", "--prefix", "-o=json")
		before := runLine(t, "", all...)
		r := runLine(t, c.stdin, s.command(c.args...)...)
		if r.status != exitUsage || !strings.Contains(r.errOut, "pass --yes") {
			t.Errorf("%q: %v", c.args, r)
		}
		if after := runLine(t, "", all...); after != before {
			t.Errorf("%q changed the keys to %v", c.args, after)
		}
		if r := runLine(t, c.stdin, s.command(append(c.args, "--yes")...)...); r.status != 0 {
			t.Errorf("%q with --yes: %v", c.args, r)
		}
	}
	// An import may replace all keys with as many others.
	mustRun(t, s.command(), "put /conf/old 1")
	if r := runLine(t, "new=1", s.command("subtree", "import", "-", "--prefix=/conf/",
		"--prune")...); r.status != 0 || !strings.Contains(r.out, "1 deleted") {
		t.Errorf("a replacement without --yes: %v", r)
	}
	// A copy of more keys than intended destroys nothing.
	expect(t, 0, s.command("subtree", "copy", "/new", "/copy"), "also selects")
}
