package main

import (
	"strings"
	"testing"
)

func TestAuthImportAndExport(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at := "--endpoints=" + s.client
	addUsers(t, []string{at}, "--new-user-password=alicepw")
	const root, ops = "--user=root:rootpw", "--user=ops:opspw"
	mustRun(t, []string{at, root}, "user add ops:opspw", "user grant-role ops root",
		"role add old", "quota set --prefix old/ --max-keys 1")
	const file = `users:
  bob:
    roles: [ra]
  root:
    roles: [root]
roles:
  ra:
    permissions:
      - type: read
        prefix: a/
      - type: write
        prefix_base64: /wA=
quotas:
  - prefix: a/
    max_keys: 5
    max_bytes: 64MiB
`
	const changes = `- role old
~ role ra: read prefix a/ (was readwrite)
- user alice
- user ops
+ quota a/: 5 keys, 64MiB
+ role ra: write prefix "\xff\x00"
+ user bob
+ user bob: role ra
- quota old/
`
	const allKeys = `roles: {all: {permissions: [{type: read, prefix: ""}]}}`
	cutAfter := func(last string) string { return file[:strings.Index(file, last)+len(last)] }
	for _, c := range []struct{ user, line, stdin, want string }{
		{"--user=alice:alicepw", "auth export", "", "permission denied"},
		{ops, "auth import - --prune --yes", file, `would lock out "ops"`},
		{ops, "auth import -", "users: {ops: {roles: [ra]}}", `would lock out "ops"`},
		{ops, "auth import - --dry-run -o json", file, `"action":"add-user"`},
		{root, "auth import -", allKeys, "pass --yes"},
		{root, "auth import - --dry-run", strings.Replace(allKeys, `""`, "/a/*", 1), "wildcard"},
		{root, "auth import - --dry-run", "quotas: [{prefix: /a/*, max_keys: 1}]", "wildcard"},
		{root, "auth import - --prune", file, "pass --yes"},
		{root, "auth import - --prune --dry-run", file, changes + "Dry run: 9 changes."},
		{root, "auth import - --prune --yes", file, changes + "Applied 9 changes."},
		{root, "auth import - --prune", file, "No changes."},
		{root, "auth import -", cutAfter("permissions:\n"), "pass --yes"},
		{root, "auth import -", cutAfter("prefix: a/\n"), "pass --yes"},
		{root, "auth import -", cutAfter("bob:\n"), "pass --yes"},
		{root, "auth import -", cutAfter("max_keys: 5\n"), "pass --yes"},
		{root, "auth import -", cutAfter("max_bytes: 6") + "\n", "pass --yes"},
		{root, "auth import -", "quotas:\n- prefix: new/\n  max_keys: 1", "may be cut off"},
		{root, "auth import - --dry-run", "quotas:\n- prefix: new/\n  max_keys: 1", "be cut off"},
		{root, "auth import -", strings.Replace(allKeys, `""`, "/", 1), "access to all keys"},
		{root, "auth import -", "users: {bob: {roles: [ra, root]}}", "access to all keys"},
		{root, "auth import -", "users: {bob: {}, eve: {}}", "+ user eve"},
		{root, "auth import -", strings.TrimSpace(file), "No changes."},
		{root, "auth export", "", file},
		{root, "auth import -", strings.Replace(file, "64MiB", "65MiB", 1), "Applied 1 change."},
		{root, "auth import -", "quotas: [{prefix: b/, max_keys: 1}]", "Applied 1 change."},
		{"--user=bob:", "get a/1", "", "invalid user ID or password"},
		{root, "user passwd bob", "bobpw", "changed"},
		{"--user=bob:bobpw", "get a/1", "", "one"},
		{"--user=bob:bobpw", "put a/1 two", "", "permission denied"},
		{root, "role grant-permission ra read b/* --prefix", "", "wildcard"},
	} {
		r := runLine(t, c.stdin, append(strings.Fields(c.line), at, c.user)...)
		if !strings.Contains(r.String(), c.want) {
			t.Errorf("%s: got %v, want %q", c.line, r, c.want)
		}
	}
}
