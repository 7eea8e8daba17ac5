package console

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The sets of callers that a route may be allowed for. "" is anonymous, "user" may read and write
// the prefix a/, and "wrong" only the prefix b/.
var (
	anyone   = []string{"", "user", "wrong", "root"}
	users    = anyone[1:]
	onlyUser = []string{"user", "root"}
	onlyRoot = []string{"root"}
)

// authRow is one request to a route. status is the response to a caller that is allowed.
type authRow struct {
	request, body string
	who           []string
	status        int
}

// authRows lists the routes, in an order in which root's requests have the given status.
var authRows = []authRow{
	{"GET cluster", "", onlyRoot, 200},
	{"HEAD events", "", onlyRoot, 200},
	{"GET member", "", onlyRoot, 200},
	{"GET clusters", "", onlyRoot, 200},
	{"GET resources", "", onlyRoot, 200},
	{"GET entries", "", onlyRoot, 200},
	{"GET raft", "", onlyRoot, 200},
	{"GET self", "", onlyRoot, 200},
	{"POST cross-check", `{"members":[{"id":"7"}]}`, onlyRoot, 200},
	{"GET archive", "", onlyRoot, 404},
	{"GET snapshot", "", onlyRoot, 200},
	{"GET members", "", users, 200},
	{"GET users", "", anyone, 200}, // anonymous callers learn only that authentication is enabled
	{"GET allowed", "", users, 200},
	{"GET top", "", users, 200},
	{"GET moments?rev=1", "", users, 200},
	{"GET metrics", "", users, 200},
	{"GET quotas", "", users, 200},
	{"GET children?prefix=a/", "", onlyUser, 200},
	{"GET sizes?prefix=a/", "", onlyUser, 200},
	{"GET sizes", "", onlyRoot, 200},
	{"GET search?prefix=a/&text=x", "", onlyUser, 200},
	{"GET history?key=a/1", "", onlyUser, 200},
	{"GET history?key=a/1&since_seconds=60", "", onlyUser, 200},
	{"GET version?key=a/1", "", onlyUser, 200},
	{"GET deleted?prefix=a/&since_seconds=60", "", onlyUser, 200},
	{"GET change-sets?prefix=a/", "", onlyUser, 200},
	{"POST undo", `{"prefix":"YS8=","revision":1}`, onlyUser, 200},
	{"GET undo-plans", "", users, 200},
	{"GET undo-check?key=a/1", "", onlyUser, 200},
	{"GET deleted?prefix=a/", "", onlyUser, 200},
	{"GET export?prefix=a/", "", onlyUser, 200},
	{"HEAD changes?key=a/1", "", onlyUser, 200},
	{"HEAD changes", "", onlyRoot, 200},
	{"GET latest-changes?after=1", "", onlyRoot, 200},
	{"POST plan", `{"operation":"copy","from":"YS8x","to":"YS8y"}`, onlyUser, 200},
	{"POST put-with-ttl", `{"key":"YS8x","ttl_seconds":600,"mod_revision":99}`, onlyUser, 412},
	{"GET locks", "", onlyUser, 200},
	{"GET leases", "", onlyUser, 200},
	{"GET leases?text=a/", "", onlyUser, 200},
	{"POST sign-in", `{"name":"user","password":"secret"}`, anyone, 200},
	{"POST sign-out", `{"token":"no token"}`, anyone, 400},

	{"POST admin/member-add", `{"name":"n","peer_urls":[]}`, onlyRoot, 400},
	{"POST admin/member-promote", `{"id":"7"}`, onlyRoot, 404},
	{"POST admin/member-replace", `{"id":"7","name":"n"}`, onlyRoot, 404},
	{"POST admin/member-remove", `{"id":"7"}`, onlyRoot, 404},
	{"POST admin/leader-transfer", `{"id":"7"}`, onlyRoot, 409},
	{"POST admin/alarm-disarm", `{"member":"0","alarm":"NOSPACE"}`, onlyRoot, 409},
	{"POST admin/compact", `{"revision":1}`, onlyRoot, 200},
	{"POST admin/snapshot-ticket", `{}`, onlyRoot, 200},
	{"POST admin/quota-set", `{"prefix":"YS8=","max_keys":5}`, onlyRoot, 200},
	{"POST admin/quota-delete", `{"prefix":"YS8="}`, onlyRoot, 200},
	{"POST admin/user-add", `{"user":"u","password":"p"}`, onlyRoot, 200},
	{"POST admin/user-passwd", `{"user":"u","password":"q"}`, onlyRoot, 200},
	{"POST admin/role-add", `{"role":"r"}`, onlyRoot, 200},
	{"POST admin/role-grant-permission", `{"role":"r","permType":"READ","key":"YQ=="}`,
		onlyRoot, 200},
	{"POST admin/role-revoke-permission", `{"role":"r","key":"YQ=="}`, onlyRoot, 200},
	{"POST admin/user-grant-role", `{"user":"u","role":"r"}`, onlyRoot, 200},
	{"POST admin/user-revoke-role", `{"user":"u","role":"r"}`, onlyRoot, 200},
	{"POST admin/role-delete", `{"role":"r"}`, onlyRoot, 200},
	{"POST admin/user-delete", `{"user":"u"}`, onlyRoot, 200},
	{"POST admin/auth-enable", `{}`, onlyRoot, 200},
	{"POST admin/auth-disable", `{}`, onlyRoot, 200},
}

// route returns the row's path below dataPath.
func (r authRow) route() string {
	_, target, _ := strings.Cut(r.request, " ")
	path, _, _ := strings.Cut(target, "?")
	return path
}

// isAdministrative reports whether the read-only mode must reject the row's request.
func (r authRow) isAdministrative() bool {
	return strings.HasPrefix(r.route(), "admin/") || r.route() == "snapshot" ||
		r.route() == "put-with-ttl"
}

// TestAuthTableIsComplete finds the routes in the source, so that a new one cannot be forgotten.
func TestAuthTableIsComplete(t *testing.T) {
	var routes []string
	for name := range new(handler).actions() {
		routes = append(routes, "admin/"+name)
	}
	declaration := regexp.MustCompile(`= dataPath \+ "([\w-]+)"`)
	files, _ := filepath.Glob("*.go")
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range declaration.FindAllSubmatch(source, -1) {
			routes = append(routes, string(m[1]))
		}
	}
	for _, route := range routes {
		if !slices.ContainsFunc(authRows, func(r authRow) bool { return r.route() == route }) {
			t.Errorf("the route %s has no row in authRows", route)
		}
	}
}

// TestAuthTable sends every row as every caller to a real member.
func TestAuthTable(t *testing.T) {
	p := newPort(t, Config{})
	p.enableAuth()
	p.expect("root", "POST put-with-ttl", `{"key":"YS8x","ttl_seconds":600}`, 200)
	for _, row := range authRows {
		for _, caller := range anyone { // root is last, because its request has an effect
			want := row.status
			if !slices.Contains(row.who, caller) {
				if want = http.StatusForbidden; caller == "" {
					want = http.StatusUnauthorized
				}
			}
			p.expect(caller, row.request, row.body, want)
		}
	}
}

// TestAdministrationIsGuarded checks that, without authentication, neither a page of another origin
// nor a read-only console can administer the cluster.
func TestAdministrationIsGuarded(t *testing.T) {
	open, readOnly := newPort(t, Config{}), newPort(t, Config{ReadOnly: true})
	for _, row := range authRows {
		if !row.isAdministrative() {
			continue
		}
		body := open.expect("", row.request, row.body, 403, "Origin: http://other.example")
		if !strings.Contains(body, "--cors") {
			t.Errorf("%s from another origin: %s", row.request, body)
		}
		body = readOnly.expect("", row.request, row.body, 403)
		if !strings.Contains(body, `"read_only"`) {
			t.Errorf("%s in read-only mode: %s", row.request, body)
		}
		if row.body != "" { // a link or an image must not trigger an action
			open.expect("", fmt.Sprint("GET ", row.route()), row.body, 404)
		}
	}
}
