package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
)

func basic(credentials string) []string {
	return []string{
		"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(credentials)),
		"X-Forwarded-For", "198.51.100.1", "Grpc-Metadata-Kvorum-Client", "198.51.100.1:1 root",
	}
}

// wantStatus sends an HTTP request with a password and forged forwarding headers.
func wantStatus(t *testing.T, want int, credentials, method, url, body string) {
	t.Helper()
	status, text := httpFirstLine(t, http.DefaultClient, method, url, body, basic(credentials)...)
	if status != want {
		t.Errorf("%s %s by %s: %d %s, want %d", method, url, credentials, status, text, want)
	}
}

// TestTopNamesClientsOfEveryAPI also checks that a user sees only what its role may read.
func TestTopNamesClientsOfEveryAPI(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at, url := "--endpoints="+s.client, "http://"+s.client
	addUsers(t, []string{at}, "--new-user-password=alicepw")
	mustRun(t, []string{at, "--user=root:rootpw"}, "put grpc/1 v")
	wantStatus(t, 200, "root:rootpw", "POST", url+"/v3/kv/put", `{"key":"YXBpL3g="}`) // api/x
	wantStatus(t, 200, "alice:alicepw", "GET", url+"/kv/a/1", "")
	for user, want := range map[string]string{
		"root:rootpw": `[127.0.0.1  grpc 127.0.0.1 alice rest 127.0.0.1 root gateway ` +
			`127.0.0.1 root grpc alice prefix a/ prefix api/ prefix grpc/ prefix z root] true`,
		"alice:alicepw": "[127.0.0.1 alice rest alice prefix a/] false",
	} {
		r := runLine(t, "", "top", "--last=1h", "-o", "json", at, "--user="+user)
		var top latency.Top
		if err := json.Unmarshal([]byte(r.out), &top); err != nil {
			t.Fatal(r, err)
		}
		var rows []string
		for _, c := range top.Clients {
			rows = append(rows, c.Address+" "+c.User+" "+c.API)
		}
		for _, u := range top.Users {
			rows = append(rows, u.User)
		}
		for _, p := range top.Prefixes {
			rows = append(rows, "prefix "+string(p.Prefix))
		}
		slices.Sort(rows)
		if got := fmt.Sprint(rows, len(top.Timeline) > 0); got != want {
			t.Errorf("%s:\n got %s\nwant %s", user, got, want)
		}
	}
	if r := runLine(t, "", "top", "--last=1h", at, "--user=root:rootpw"); r.status != 0 ||
		!strings.Contains(r.out, "gateway") || !strings.Contains(r.out, "api/") {
		t.Error(r)
	}
	if r := runLine(t, "", "top", at); r.status != exitDenied ||
		!strings.Contains(r.errOut, "specify --user") {
		t.Error(r)
	}
	wantStatus(t, 400, "root:rootpw", "GET", url+"/console/v1/top?ago=2h", "")
}

// TestTopCountsStreamedRanges reads a range that is too large to be built in memory.
func TestTopCountsStreamedRanges(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	s := startServed(t, "http")
	const keys = 18
	for i := range keys {
		httpDo(t, "PUT", fmt.Sprintf("http://%s/kv/big/%d", s.client, i),
			strings.Repeat("v", 1<<20))
	}
	mustRun(t, []string{"--endpoints=" + s.client}, "get big/ --prefix")
	r := runLine(t, "", "top", "-o", "json", "--last=1h", "--endpoints="+s.client)
	var top latency.Top
	if err := json.Unmarshal([]byte(r.out), &top); err != nil {
		t.Fatal(r, err)
	}
	if !slices.ContainsFunc(top.Clients, func(c traffic.Client) bool {
		return c.API == "grpc" && c.Bytes*top.To.Sub(top.From).Seconds() > (keys-1)<<20
	}) {
		t.Errorf("%+v", top.Clients)
	}
	if l := top.Latency; l.Writes.Requests != keys || l.Writes.Disk == 0 || l.Writes.Apply == 0 ||
		l.Lists.Requests == 0 || l.Lists.Apply == 0 || len(l.Missing) > 0 {
		t.Errorf("the latency lacks a request or a stage: %+v", l)
	}
}

func TestAuditLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	s := startServed(t, "http", "--bcrypt-cost=4", "--audit-log="+path, "--audit-log-reads=z")
	at, url := "--endpoints="+s.client, "http://"+s.client
	mustRun(t, []string{at}, "quota set --prefix q/ --max-keys 5")
	addUsers(t, []string{at}, "--new-user-password=alicepw")
	const alice, root = "alice:alicepw", "root:rootpw"
	wantStatus(t, 400, "", "POST", url+"/v3/auth/authenticate", `{"name":"root","password":"guess"}`)
	wantStatus(t, 401, "root:guess", "GET", url+"/kv/a/1", "")
	wantStatus(t, 401, "guess:x", "GET", url+"/console/v1/cluster", "")
	wantStatus(t, 403, alice, "GET", url+"/console/v1/cluster", "")
	wantStatus(t, 403, alice, "PUT", url+"/kv/b", "secret")
	wantStatus(t, 403, alice, "POST", url+"/v3/cluster/member/remove", `{"ID":255}`)
	wantStatus(t, 403, alice, "POST", url+"/v3/auth/user/list", `{}`)
	wantStatus(t, 200, alice, "GET", url+"/kv/a/1", "") // not recorded
	wantStatus(t, 200, root, "GET", url+"/kv/z", "")
	wantStatus(t, 200, root, "POST", url+"/v3/kv/txn", `{"compare":[{"key":"YQ=="}],`+
		`"success":[{"request_put":{"key":"/w==","value":"c2VjcmV0"}}],`+
		`"failure":[{"request_delete_range":{"key":"eg=="}}]}`)
	mustRun(t, []string{at, "--user=" + alice}, "del a/ --prefix")
	s.stop()
	<-s.result
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for line := range strings.Lines(string(data)) {
		var e struct {
			Type, Operation, Outcome, User, Client, API string
			Keys, Details                               json.RawMessage
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(line, err)
		}
		if e.API != "" && !strings.HasPrefix(e.Client, "127.0.0.1:") {
			t.Errorf("wrong client: %s", line)
		}
		got = append(got, strings.Join(strings.Fields(fmt.Sprintf("%s %s %s %s %s %s %s", e.Type,
			e.Operation, e.Outcome, e.User, e.API, e.Keys, e.Details)), " "))
	}
	for _, want := range []string{
		"start",
		`admin QuotaSet ok grpc {"prefix":"q/","max_keys":"5","max_bytes":"0"}`,
		`admin UserAdd ok grpc {"user":"root"}`,
		`admin RoleGrantPermission ok grpc {"role":"ra","permission":"READWRITE","key":"a/",` +
			`"range_end":"a0"}`,
		`write Put ok grpc [{"operation":"Put","key":"z"}]`,
		"admin AuthEnable ok grpc",
		"login Authenticate denied root gateway",
		`login Range denied root rest [{"operation":"Range","key":"a/1"}]`,
		"login GET /console/v1/cluster denied console",
		"access GET /console/v1/cluster denied alice console",
		`write Put denied alice rest [{"operation":"Put","key":"b"}]`,
		`admin MemberRemove denied alice gateway {"member":"ff"}`,
		"access UserList denied alice gateway",
		`read Range ok root rest [{"operation":"Range","key":"z"}]`,
		`write Txn ok root gateway [{"operation":"Put","key_base64":"/w=="},` +
			`{"operation":"Compare","key":"a"}]`,
		"login Authenticate ok alice grpc",
		`write DeleteRange ok alice grpc [{"operation":"DeleteRange","key":"a/","range_end":"a0",` +
			`"deleted":1}]`,
		"stop",
	} {
		if i := slices.Index(got, want); i < 0 || slices.Contains(got[i+1:], want) {
			t.Errorf("want once: %s\nin:\n%s", want, strings.Join(got, "\n"))
		}
	}
	for _, text := range []string{
		"secret", "c2VjcmV0", "rootpw", "guess", "$2a$", "read Range ok alice",
	} {
		if strings.Contains(string(data)+strings.Join(got, "\n")+s.log.String(), text) {
			t.Errorf("%q was logged", text)
		}
	}
	for _, api := range []string{"gateway", "rest", "console"} {
		if !slices.ContainsFunc(strings.Split(s.log.String(), "\n"), func(line string) bool {
			return strings.Contains(line, "invalid authentication") &&
				strings.Contains(line, api) && strings.Contains(line, "127.0.0.1:")
		}) {
			t.Errorf("the server log has no failed login with an address for %s:\n%s", api, s.log)
		}
	}
}

func TestTenantFlagsAreChecked(t *testing.T) {
	dir := t.TempDir()
	for flags, want := range map[string]string{
		"--user-rate-limits=alice":                 "expected USER=RATE",
		"--user-rate-limits=alice=NaN":             "expected USER=RATE",
		"--user-rate-limits=a=1,a=2":               "twice",
		"--audit-log=stderr":                       "specify stdout or a file",
		"--audit-log --log-level=warn":             "requires a value: --audit-log",
		"--audit-log-reads=a":                      "requires --audit-log",
		"--audit-log=a --audit-log-max-size=100":   "at least 4KiB",
		"--audit-log=a --audit-log-max-files=1001": "between 1 and 1000",
		"--audit-log=" + dir:                       "failed to open the audit log",
	} {
		r := runLine(t, "", append(newServe(t, filepath.Join(dir, "data")).args,
			strings.Fields(flags)...)...)
		if r.status == 0 || !strings.Contains(r.errOut, want) {
			t.Errorf("%s: %v", flags, r)
		}
	}
}

func TestAuditLogRecordsEffectsAndNoSecrets(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	path := filepath.Join(t.TempDir(), "audit.log")
	s := startServed(t, "http", "--bcrypt-cost=4", "--audit-log="+path)
	for _, r := range [][2]string{
		{"lease/grant", `{"ID":171,"TTL":600}`},
		{"kv/txn", `{"success":[{"request_put":{"key":"YQ==","lease":171}}]}`},
		{"lease/revoke", `{"ID":171}`},
		{"cluster/member/add", `{"peerURLs":["http://shop:secret/x@127.0.0.1:1"]}`},
		{"auth/user/add", `{"name":"shop","password":"x"}`},
		{"auth/user/changepw", `{"name":"shop:secret","password":"x"}`},
		{"auth/user/delete", `{"name":"secret"}`},
		{"auth/user/grant", `{"user":"shop","role":"secret"}`},
		{"cluster/member/update", `{"ID":1,"peerURLs":["http://shop:secret@127.0.0.1:1"]}`},
	} {
		httpDo(t, "POST", "http://"+s.client+"/v3/"+r[0], r[1])
	}
	var log []byte
	poll, deadline := time.Tick(50*time.Millisecond), time.Now().Add(time.Minute)
	const expiry = `[{"operation":"DeleteRange","key":"b","deleted":1}],"details":{"lease":"cd"}`
	for expiries := -1; !strings.Contains(string(log), expiry); {
		// On a slow machine, the lease can expire before it has a key.
		if n := strings.Count(string(log), "LeaseExpire"); n > expiries {
			expiries = n
			httpDo(t, "POST", "http://"+s.client+"/v3/lease/grant", `{"ID":205,"TTL":1}`)
			httpDo(t, "POST", "http://"+s.client+"/v3/kv/put", `{"key":"Yg==","lease":205}`)
		}
		if log, _ = os.ReadFile(path); (<-poll).After(deadline) {
			t.Fatalf("no expiry in:\n%s", log)
		}
	}
	r := runLine(t, "", "status", "-o", "json", "--endpoints="+s.client)
	if !strings.Contains(r.out, `"audit_log":true`) {
		t.Error(r)
	}
	s.stop()
	<-s.result
	log, _ = os.ReadFile(path)
	for _, want := range []string{
		`{"operation":"Put","key":"a","lease":"ab"}`, `{"user":"shop:***"}`,
		`[{"operation":"DeleteRange","key":"a","deleted":1}],"details":{"lease":"ab"}`,
	} {
		if !strings.Contains(string(log), want) || strings.Contains(string(log), "secret") {
			t.Fatalf("want %s and no secret in:\n%s", want, log)
		}
	}
}
