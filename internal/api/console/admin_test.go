package console

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
)

func decoded[T any](t *testing.T, body string) (out T) {
	t.Helper()
	if err := json.Unmarshal([]byte(body), &out); err != nil {
		t.Fatalf("%v: %s", err, body)
	}
	return out
}

func TestInvalidActions(t *testing.T) {
	p := newPort(t, Config{})
	long := strings.Repeat("x", maxActionBytes)
	for _, c := range []struct {
		route, body string
		status      int
		want        string
	}{
		{"admin/role-add", `{"role":"` + long + `"}`, 400, "too large"},
		{"admin/role-add", `{"name":"r"}`, 400, `unknown field \"name\"`},
		{"admin/role-add", `{}`, 400, "role is required"},
		{"admin/role-delete", `{"role":"r"}`, 409, "role_not_found"},
		{"admin/role-grant-permission", `{"role":"r","permType":"ALL"}`, 400, "expected READ"},
		{"admin/user-add", `{"user":"u"}`, 400, "invalid password"},
		{"admin/user-add", `{"user":"u","password":"` + long[:73] + `"}`, 400, "1 to 72 bytes"},
		{"admin/user-delete", `{"user":"u"}`, 409, "user_not_found"},
		{"admin/auth-enable", `{}`, 409, "no_root"},
		{"admin/member-add", `{"name":"a=b"}`, 400, "invalid member name"},
		{"admin/member-remove", `{"id":"node1"}`, 400, "cannot read the request"},
		{"admin/member-remove", `{"id":"` + p.member.Local.ID().String() + `"}`, 409, "no_voters"},
		{"admin/alarm-disarm", `{"member":"0"}`, 400, "expected NOSPACE or CORRUPT"},
		{"admin/compact", `{}`, 400, "revision is required"},
		{"admin/compact", `{"revision":99}`, 409, "future_revision"},
		{"admin/quota-set", `{"max_keys":1}`, 400, "prefix is required"},
		{"admin/quota-delete", `{"prefix":null}`, 400, "prefix is required"},
		{"admin/quota-set", `{"prefix":"YQ=="}`, 400, "bad_request"},
		{"put-with-ttl", `{"key":"YQ=="}`, 400, "invalid TTL"},
		{"put-with-ttl", `{"ttl_seconds":60}`, 400, "key is not provided"},
		{"put-with-ttl", `{"value":"` + strings.Repeat(long, 200) + `"}`, 400, "too large"},
	} {
		body := p.expect("", "POST "+c.route, c.body, c.status)
		if !strings.Contains(body, c.want) {
			t.Errorf("%s %.50s: got %s, want %q", c.route, c.body, body, c.want)
		}
	}
	if body := p.expect("", "GET leases", "", 200); !strings.Contains(body, `"count":0`) {
		t.Errorf("a rejected write has left its lease behind: %s", body)
	}
}

// TestSnapshotTicket checks that a ticket works once, and only while its user has the root role.
func TestSnapshotTicket(t *testing.T) {
	p := newPort(t, Config{})
	p.enableAuth()
	grant := `{"user":"user","role":"root"}`
	p.expect("root", "POST admin/user-grant-role", grant, 200)
	link := func() string {
		body := p.expect("user", "POST admin/snapshot-ticket", "{}", 200)
		return "GET snapshot?ticket=" + decoded[map[string]string](t, body)["ticket"]
	}
	first, second := link(), link()
	p.expect("", first, "", 200)
	p.expect("", first, "", 401)
	p.expect("", "GET snapshot?ticket=", "", 401)
	p.expect("root", "POST admin/user-revoke-role", grant, 200)
	p.expect("", second, "", 403)
}

func TestTicketsAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all tickets
		var id string
		for i := range maxTickets + 1 {
			issued, err := all.issue(auth.Caller{})
			if (err != nil) != (i == maxTickets) {
				t.Fatalf("ticket %d: %v", i+1, err)
			}
			id = max(id, issued)
		}
		time.Sleep(ticketTTL + time.Second)
		if _, valid := all.redeem(id); valid {
			t.Error("an expired ticket is valid")
		}
		if _, err := all.issue(auth.Caller{}); err != nil || len(all.unused) != 1 {
			t.Errorf("after the tickets expired: %d tickets, %v", len(all.unused), err)
		}
	})
}

// TestDeletedKeys checks the order, the filter, the attribution, and that users see only the
// deleted keys that they may read.
func TestDeletedKeys(t *testing.T) {
	p := newPort(t, Config{})
	p.putAndDelete("a/compacted", "a/Old", "b/secret", "a/new")
	p.expect("", "POST admin/compact", `{"revision":3}`, 200)
	p.enableAuth()
	for _, c := range []struct{ user, query, want string }{
		{"root", "", "3: a/new@9 b/secret@7 a/Old@5"},
		{"root", "limit=1", "3: a/new@9"},
		{"root", "text=old", "1: a/Old@5"},
		{"root", "from=b", "1: b/secret@7"},
		{"user", "", "2: a/new@9 a/Old@5"},
		{"user", "text=secret", "0:"},
	} {
		found := decoded[deletedKeys](t, p.expect(c.user, "GET deleted?"+c.query, "", 200))
		got := fmt.Sprint(found.Count, ":")
		for _, k := range found.Keys {
			if got += fmt.Sprintf(" %s@%d", k.Name, k.Revision); k.Attribution == nil {
				t.Errorf("the deletion of %s has no attribution", k.Name)
			}
		}
		if got != c.want {
			t.Errorf("%s as %s: got %q, want %q", c.query, c.user, got, c.want)
		}
	}
}

func TestLatestChanges(t *testing.T) {
	p := newPort(t, Config{})
	for i := range maxReported {
		p.putAndDelete(fmt.Sprint(i))
	}
	const now = 1 + 2*maxReported
	for query, want := range map[string][3]int64{ // listed, left out, revision
		"": {0, 0, now}, "after=1": {maxReported, maxReported, now},
		fmt.Sprint("after=", now-3): {3, 0, now},
		"after=100":                 {0, 0, 100}, // the client has seen a member that is ahead
	} {
		r := decoded[latestChanges](t, p.expect("", "GET latest-changes?"+query, "", 200))
		if got := [3]int64{int64(len(r.Changes)), r.LeftOut, r.Revision}; got != want {
			t.Errorf("%s: got %v, want %v", query, got, want)
		}
	}
	p.expect("", "POST admin/compact", fmt.Sprintf(`{"revision":%d}`, now-2), 200)
	r := decoded[latestChanges](t, p.expect("", "GET latest-changes?after=1", "", 200))
	if r.Revision != now || int64(len(r.Changes))+r.LeftOut != now-1 {
		t.Errorf("after a compaction: %+v", r)
	}
}

func TestLeaseQueries(t *testing.T) {
	p := newPort(t, Config{})
	for i := range maxLocks + 1 {
		key, _ := json.Marshal(fmt.Appendf(nil, "key/%d", i))
		body := fmt.Sprintf(`{"key":%s,"ttl_seconds":%d}`, key, 600+i)
		p.expect("", "POST put-with-ttl", body, 200)
	}
	for query, want := range map[string]string{ // matches, listed, and the first lease's key
		"sort=-ttl": "101 100 key/100", "sort=ttl": "101 100 key/0",
		"text=key/9&sort=-ttl": "11 11 key/99",
	} {
		r := decoded[leaseList](t, p.expect("", "GET leases?"+query, "", 200))
		got := fmt.Sprintf("%d %d %s", r.Count, len(r.Leases), r.Leases[0].Keys[0])
		if got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	p.expect("", "GET leases?sort=age", "", 400)
}

func TestMetrics(t *testing.T) {
	p := newPort(t, Config{History: func(period time.Duration) []metrics.Sample {
		return []metrics.Sample{{Time: int64(period.Seconds()), Leader: 0xa, Writes: 1.5}}
	}})
	const want = `"samples":[{"time":60,"writes_per_second":1.5,`
	if body := p.expect("", "GET metrics?seconds=60", "", 200); !strings.Contains(body, want) ||
		!strings.Contains(body, `"leader":"a"`) {
		t.Errorf("got %s, want %s", body, want)
	}
	p.expect("", "GET metrics?seconds=3601", "", 400)
	body := newPort(t, Config{}).expect("", "GET metrics", "", 200)
	if !strings.Contains(body, `"name":"one","error":`) {
		t.Errorf("a member without a history is not reported: %s", body)
	}
}
