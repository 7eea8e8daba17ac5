package admincmd

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var testRanges = []keyRange{
	{"a", ""}, {"a", "b"}, {"a", "c"}, {"b", "\x00"}, {"\x00", "\x00"}, {"\xff\n", "\xff\v"},
}

func randomPolicy(random *rand.Rand) policy {
	p := policy{
		users: map[string][]string{"root": {"root"}}, roles: map[string][]permission{},
		quotas: map[string]limits{},
	}
	some := func(names ...string) []string {
		return slices.DeleteFunc(names, func(string) bool { return random.IntN(3) == 0 })
	}
	for _, name := range some("010", "no", "r: é") {
		p.roles[name] = nil
		for _, keys := range testRanges {
			if access := accessSet(random.IntN(6)); access >= 1 && access <= 3 {
				p.roles[name] = append(p.roles[name], permission{keys, access})
			}
		}
	}
	for _, name := range some("alice", "null", "1.10") {
		p.users[name] = some(append(namesIn(p.roles), "root")...)
	}
	for _, prefix := range some("", "a/", "\xff") {
		quota := limits{random.Int64N(3), []int64{0, 1025, 64 << 20}[random.IntN(3)]}
		if quota != (limits{}) {
			p.quotas[prefix] = quota
		}
	}
	return p
}

// after is a model of a member. It fails the test for a step that a member would reject.
func (p policy) after(t *testing.T, s policyStep) policy {
	p = policy{users: maps.Clone(p.users), roles: maps.Clone(p.roles), quotas: maps.Clone(p.quotas)}
	roles, hasUser := p.users[s.user]
	role, hasRole := p.roles[s.role]
	without := func(roles []string) []string {
		return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == s.role })
	}
	others := slices.DeleteFunc(slices.Clone(role),
		func(other permission) bool { return other.keyRange == s.permission.keyRange })
	switch {
	case s.action == addUser && !hasUser:
		p.users[s.user] = nil
	case s.action == deleteUser && hasUser:
		delete(p.users, s.user)
	case s.action == grantRole && hasUser && (hasRole || s.role == "root"):
		p.users[s.user] = append(without(roles), s.role)
	case s.action == revokeRole && slices.Contains(roles, s.role):
		p.users[s.user] = without(roles)
	case s.action == addRole && !hasRole:
		p.roles[s.role] = nil
	case s.action == deleteRole && hasRole:
		delete(p.roles, s.role)
		for name, roles := range p.users {
			p.users[name] = without(roles)
		}
	case s.action == grantPermission && hasRole:
		p.roles[s.role] = append(others, s.permission)
	case s.action == revokePermission && len(others) < len(role):
		p.roles[s.role] = others
	case s.action == setQuota && s.limits != limits{}:
		p.quotas[s.prefix] = s.limits
	case s.action == deleteQuota && p.quotas[s.prefix] != limits{}:
		delete(p.quotas, s.prefix)
	default:
		t.Fatalf("a member would reject %s", s)
	}
	return p
}

// isWithin reports whether p permits nothing that other denies.
func (p policy) isWithin(other policy) bool {
	access := func(p policy, user string, keys keyRange) (access accessSet) {
		for _, role := range p.users[user] {
			access |= accessTo(p.roles[role], keys)
			if role == "root" {
				return -1
			}
		}
		return access
	}
	for user := range p.users {
		for _, keys := range testRanges {
			if access(p, user, keys)&^access(other, user, keys) != 0 {
				return false
			}
		}
	}
	exceeds := func(limit, other int64) bool { return other > 0 && (limit == 0 || limit > other) }
	for prefix, l := range other.quotas {
		if exceeds(p.quotas[prefix].keys, l.keys) || exceeds(p.quotas[prefix].bytes, l.bytes) {
			return false
		}
	}
	return true
}

func TestImportNeverGrantsMoreAndCanBeRepeated(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		old, wanted := randomPolicy(random), randomPolicy(random)
		text, err := encodePolicy(wanted, seed%2 == 0)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		file, _ := parsePolicy(text)
		now := old
		for run := range 2 {
			steps, err := planPolicy(now, file, true)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if run == 0 { // interrupted
				steps = steps[:random.IntN(len(steps)+1)]
			}
			for _, s := range steps {
				now = now.after(t, s)
				if !now.isWithin(old) && !now.isWithin(wanted) {
					t.Fatalf("seed %d: too much access after %s", seed, s)
				}
			}
		}
		steps, _ := planPolicy(now, file, true)
		if len(steps) > 0 || !reflect.DeepEqual(now.file(), wanted.file()) {
			t.Fatalf("seed %d: got %v with %v remaining, want %v", seed, now, steps, wanted)
		}
	}
}

const permissionOf = "roles: {r: {permissions: [%s]}}"

var invalidPolicies = map[string]string{
	"":                               "no users, roles or quotas",
	"user: {}":                       `line 1: unknown field "user"`,
	"users:\n a: {password: x}":      `line 2: unknown field "password"`,
	"users: {a: {roles: r}}":         "line 1: the value has the wrong type",
	"users:\n a: {}\n a: {}":         `"a" already defined`,
	"users: {}\n---\nroles: {}":      "text follows",
	"roles: {root: {}}":              "built in",
	"quotas: [{max_keys: 1}]":        "quota 1: a prefix is required",
	"quotas: [{prefix: a}]":          "a positive max_keys",
	"users: {a: {roles: [typo]}}":    `the role "typo", which would not exist`,
	"users: {root: {roles: []}}":     "must have the role root",
	"users: {root: {roles: [root]}}": "kvorum user add root",

	"users: {null: {}}":                       "empty or null",
	"users: {a: {roles: [~]}}":                "empty or null",
	"quotas: [{prefix: a, max_keys: 10.000}]": "expected only digits",
	"quotas: [{prefix: a, max_keys: 010}]":    "expected only digits",

	"quotas: [{prefix: a, max_keys: , max_bytes: 1MiB}]": "max_keys is empty",
	"quotas: [{prefix: a, max_keys: 1, max_bytes: ''}]":  "max_bytes is empty",

	"quotas: [{prefix: a, max_keys: -1}]":                          "negative",
	"quotas: [{prefix: a, max_keys: 1}]":                           "does not support quotas",
	"quotas: [{prefix: a, max_keys: 1}, {prefix: a, max_keys: 2}]": "already has a quota",

	fmt.Sprintf(permissionOf, "{type: read, prefix: }"):             "expected either a prefix",
	fmt.Sprintf(permissionOf, "{type: read, prefix: a, key: b}"):    "expected either a prefix",
	fmt.Sprintf(permissionOf, "{type: rw, key: a}"):                 `invalid type "rw"`,
	fmt.Sprintf(permissionOf, "{type: read, key: b, range_end: a}"): "must sort after",
	fmt.Sprintf(permissionOf, "{type: read, key_base64: '?'}"):      "illegal base64",

	fmt.Sprintf(permissionOf, "{type: read, key: a}, {type: write, key: a}"): "already has",
}

func TestInvalidPolicyIsRejected(t *testing.T) {
	for text, want := range invalidPolicies {
		file, err := parsePolicy([]byte(text))
		if err == nil {
			_, err = planPolicy(policy{}, file, false)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestPruneLeavesMissingSectionsAndRoot(t *testing.T) {
	cluster, _ := parsePolicy([]byte("users: {root: {roles: [root]}, a: {roles: [r]}}\n" +
		"roles: {r: {}}\nquotas: [{prefix: q, max_keys: 1}]"))
	for text, want := range map[string]string{
		"users: {}": "[- user a]", "roles: {}\n---": "[- role r]", "quotas: []": "[- quota q]",
	} {
		file, err := parsePolicy([]byte(text))
		pruned, _ := planPolicy(cluster, file, true)
		kept, _ := planPolicy(cluster, file, false)
		if err != nil || fmt.Sprint(pruned) != want || len(kept) > 0 {
			t.Errorf("%q: got %v, and %v without prune, %v", text, pruned, kept, err)
		}
	}
}

// FuzzPolicy checks that any input is handled, and that an export of a valid file changes nothing.
func FuzzPolicy(f *testing.F) {
	for text := range invalidPolicies {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := parsePolicy(data)
		if err != nil {
			return
		}
		text, err := encodePolicy(p, false)
		if err != nil {
			return // an unusual name
		}
		again, _ := parsePolicy(text)
		if steps, _ := planPolicy(p, again, true); len(steps) > 0 {
			t.Fatalf("%s\nchanges %v", text, steps)
		}
	})
}
