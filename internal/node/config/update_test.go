package config

import (
	"fmt"
	"strings"
	"testing"
)

const generated = `# Generated.
name: a
initial-cluster: a=https://a:2380

# TLS.
client-transport-security:
  cert-file: server.crt
initial-root-password: hunter2
memory-budget: "2GiB"
`

// edited returns generated with pairs of replacements, and with a suffix.
func edited(suffix string, pairs ...string) string {
	return strings.NewReplacer(pairs...).Replace(generated) + suffix
}

func TestUpdate(t *testing.T) {
	const inBlock = "server.crt\n  crl-file: "
	larger := edited("", "2GiB", "3GiB")
	for _, c := range []struct {
		name, base, next, installed string
		want, differences           string
	}{
		{
			"no edits", generated, larger + "# New.\n", generated,
			larger + "# New.\n", "[{memory-budget 2GiB 3GiB false false}]",
		},
		{
			"an added key", generated, larger, generated + "client-crl-file: crl # why\n",
			larger + "client-crl-file: crl # why\n",
			"[{client-crl-file crl not set true false} {memory-budget 2GiB 3GiB false false}]",
		},
		{
			"a key added to a block", generated, larger, edited("", "server.crt", inBlock+"crl"),
			edited("", "server.crt", inBlock+"crl", "2GiB", "3GiB"),
			"[{client-crl-file crl not set true false} {memory-budget 2GiB 3GiB false false}]",
		},
		{
			"a removed key", generated, larger, edited("", "initial-root-password: hunter2\n", ""),
			edited("", "initial-root-password: hunter2\n", "", "2GiB", "3GiB"),
			"[{initial-root-password not set (hidden) true false} " +
				"{memory-budget 2GiB 3GiB false false}]",
		},
		{
			"both have changed a key", generated, larger, generated + "memory-budget: 1GiB\n",
			generated + "memory-budget: 1GiB\n", "[{memory-budget 1GiB 3GiB true true}]",
		},
		{
			"a new key in a block would override the operator's",
			generated, edited("", "server.crt", inBlock+"new"), generated + "client-crl-file: x\n",
			generated + "client-crl-file: x\n", "[{client-crl-file x new true true}]",
		},
		{
			"a new key in a block", generated, edited("", "server.crt", inBlock+"new"),
			generated + "zone: z\n", edited("zone: z\n", "server.crt", inBlock+"new"),
			"[{client-crl-file not set new false false} {zone z not set true false}]",
		},
		{
			"a key that is no longer generated",
			generated, edited("join: b\n", "initial-cluster: a=https://a:2380\n", ""),
			generated + "initial-cluster: a=https://a:2380\nzone: z\n",
			edited("zone: z\njoin: b\n", "initial-cluster: a=https://a:2380\n", ""),
			"[{initial-cluster a=https://a:2380 not set false false} " +
				"{join not set b false false} {zone z not set true false}]",
		},
		{
			"other quotes are no edit", generated, larger, edited("", `"2GiB"`, "2GiB"),
			larger, "[{memory-budget 2GiB 3GiB false false}]",
		},
		{
			"no base", "", "name: a\ndata-dir: new\nautopilot: true\n",
			"name: default\ndata-dir: old\njoin: b\n",
			"name: a\ndata-dir: old\njoin: b\nautopilot: true\n",
			"[{autopilot not set true false false} {data-dir old new true false} " +
				"{join b not set true false} {name default a false false}]",
		},
	} {
		merged, differences, err := Update([]byte(c.base), []byte(c.next), []byte(c.installed))
		if err != nil || string(merged) != c.want || fmt.Sprint(differences) != c.differences {
			t.Errorf("%s: got %v, %v and\n%s\nwant %s and\n%s", c.name, err, differences, merged,
				c.differences, c.want)
		}
	}
}

func TestUpdateRejectsSideEffects(t *testing.T) {
	for _, installed := range []string{edited("zone: *n\n", "name: a", "name: &n a"), "name: ["} {
		next := edited("", "name: a", "name: b")
		merged, _, err := Update([]byte(generated), []byte(next), []byte(installed))
		if err == nil {
			t.Errorf("%s\nbecame:\n%s", installed, merged)
		}
	}
}

// FuzzUpdate checks that an update keeps every edit, and that a second one changes nothing.
func FuzzUpdate(f *testing.F) {
	f.Add(generated + "zone: z\n")
	f.Add(`{name: a, client-transport-security: {crl-file: x}, socket-options: {reuse-port: on}}`)
	f.Add("x: &x {initial-cluster: 'a=https://a:2380'}\n<<: *x\npeer-transport-security:\n")
	next := edited("peer-transport-security:\n  cert-file: peer.crt\n", "2GiB", "3GiB",
		"initial-cluster", "join")
	f.Fuzz(func(t *testing.T, installed string) {
		merged, _, err := Update([]byte(generated), []byte(next), []byte(installed))
		if err != nil {
			return
		}
		base, _ := parseDocument([]byte(generated))
		before, _ := parseDocument([]byte(installed))
		after, err := parseDocument(merged)
		if err != nil {
			t.Fatal(err)
		}
		for name, s := range before.settings {
			if !s.equal(base.settings[name]) && !s.equal(after.settings[name]) {
				t.Errorf("%s was lost:\n%s", name, merged)
			}
		}
		again, _, err := Update([]byte(generated), []byte(next), merged)
		if err != nil || string(again) != string(merged) {
			t.Errorf("a second update returned %v and\n%s\nfor:\n%s", err, again, merged)
		}
	})
}

func TestIsTruncated(t *testing.T) {
	withoutLastLine := strings.TrimSuffix(generated, "memory-budget: \"2GiB\"\n")
	for installed, want := range map[string]bool{
		"": true, "\x00\x00": true, "# Generated.\n": true, generated[:30]: true,
		generated[:strings.Index(generated, "# TLS")]: true, generated[:len(generated)-3]: true,

		generated: false, withoutLastLine: false, "name: b\n": false, "name: [": false,
	} {
		if IsTruncated([]byte(generated), []byte(installed)) != want {
			t.Errorf("%q: want %t", installed, want)
		}
	}
}
