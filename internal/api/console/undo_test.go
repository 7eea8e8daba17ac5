package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/testutil/kubetest"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// openPast returns a real member whose key a/k has the values 2 to 5 at those revisions.
func openPast(t *testing.T, cfg Config) (*membertest.Member, http.Handler) {
	m := membertest.OpenReady(t, membertest.SoleConfig(vfs.NewMem()))
	for i := 2; i <= 5; i++ {
		m.MustPut(t, "a/k", fmt.Sprint(i))
	}
	return m, New(MemberOf(m.Server), cfg)
}

func TestMoments(t *testing.T) {
	m, h := openPast(t, Config{})
	membertest.MustSucceed(t)(m.Keys.Compact(t.Context(), &pb.CompactionRequest{Revision: 3}))
	const found = `200 application/json {"moments":[`
	for _, c := range []struct{ target, want string }{
		{"moments?time=2999-01-01T01:00:00%2b01:00", found + `{"revision":5,"time":"2999-01-01T00`},
		{"moments?time=1999-12-20T13:59:59Z", found + `],"now":"2`},
		{"moments?rev=9,4", found + `{"revision":4,"time":"2`},
		{"moments?time=noon", `400 application/json {"error":"bad_request","message":"time=noon:`},
		{"moments", "400 "},
		{"moments?rev=1,", "400 "},
		{"moments?rev=1" + strings.Repeat(",1", maxMoments-1), found + `],"now":"2`},
		{"moments?rev=1" + strings.Repeat(",1", maxMoments), "400 "},
	} {
		if got := do(h, "GET", "/console/v1/"+c.target); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.target, got, c.want)
		}
	}
}

// undo requests an undo of the prefix a/.
func undo(t *testing.T, h http.Handler, fields string) (status int, result undoResult) {
	w := httptest.NewRecorder()
	body := strings.NewReader(`{"prefix": "YS8=", ` + fields + "}")
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, undoPath, body))
	lines := strings.Split(strings.TrimSpace(w.Body.String()), "\n")
	var last struct {
		undoResult
		Message string
	}
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil {
		t.Fatal(err)
	}
	// An error has a status only if it precedes the first line of progress.
	last.Error = cmp.Or(last.Message, last.Error)
	return w.Code, last.undoResult
}

func TestUndoAppliesOnlyItsPreview(t *testing.T) {
	m, h := openPast(t, Config{})
	m.MustPut(t, "a/new", "v")
	if _, got := undo(t, h, `"revision": 3`); got.Revision != 6 || len(got.Changes) != 2 {
		t.Errorf("preview: %+v", got)
	}
	if status, _ := undo(t, h, `"revision": 3, "apply": true`); status != http.StatusBadRequest {
		t.Errorf("without a preview: status %d", status)
	}
	const apply = `"revision": 3, "apply": true, "seen": 6`
	readOnly := New(MemberOf(m.Server), Config{ReadOnly: true})
	if status, _ := undo(t, readOnly, apply); status != http.StatusForbidden {
		t.Errorf("read-only: status %d", status)
	}
	m.MustPut(t, "a/new", "unseen")
	_, got := undo(t, h, apply)
	if got.Applied != 1 || got.Skipped["changed_later"] != 1 || got.Revert != "8" {
		t.Errorf("apply: %+v", got)
	}
}

func TestUndoOfAKubernetesObjectIsRejectedWithoutAPreview(t *testing.T) {
	m, h := openPast(t, Config{})
	const key = "/registry/pods/shop/web"
	m.MustPut(t, key, kubetest.Protobuf("Pod", "shop", "web", "1"))
	m.MustPut(t, key, kubetest.Protobuf("Pod", "shop", "web", "2"))
	_, got := undo(t, h, `"prefix": "Lw==", "revision": 6, "seen": 7, "apply": true`)
	const want = "&{[kubectl kvorum revert pods web --to 6 -n shop] }"
	if fmt.Sprint(got.Kubernetes) != want || m.Local.Revision() != 7 {
		t.Errorf("%+v, %v", got, got.Kubernetes)
	}
}

// stoppingKeys fails the writes after the first few.
type stoppingKeys struct {
	KeyService
	writesLeft int
}

func (k *stoppingKeys) Txn(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
	if txn.Success[0].GetRequestRange() == nil {
		k.writesLeft--
		if k.writesLeft < 0 {
			return nil, errors.New("stopped")
		}
	}
	return k.KeyService.Txn(ctx, txn)
}

// putLarge writes keys whose undo is planned in several parts, and returns the last revision.
func putLarge(t *testing.T, m *membertest.Member) (revision int64) {
	for i := range 6 {
		revision = m.MustPut(t, fmt.Sprint("a/", i), strings.Repeat("v", 600<<10)).Header.Revision
	}
	return revision
}

func countKeys(t *testing.T, m *membertest.Member) int64 {
	resp, err := m.Keys.Range(t.Context(),
		&pb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0"), CountOnly: true})
	membertest.MustSucceed(t)(nil, err)
	return resp.Count
}

func deleteKeys(t *testing.T, m *membertest.Member) (revision int64) {
	resp, err := m.Keys.DeleteRange(t.Context(),
		&pb.DeleteRangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")})
	membertest.MustSucceed(t)(nil, err)
	return resp.Header.Revision
}

func TestRejectedUndoWritesNothing(t *testing.T) {
	m, h := openPast(t, Config{})
	full := putLarge(t, m)
	_, got := undo(t, h, fmt.Sprint(`"time": "2020-01-01T00:00:00Z", "apply": true, "seen": `, full))
	if n := countKeys(t, m); !strings.Contains(got.Error, "no keys yet") || n != 7 {
		t.Errorf("before the first key: %d keys, %q", n, got.Error)
	}
	empty := deleteKeys(t, m)
	membertest.MustSucceed(t)(m.Keys.QuotaSet(t.Context(),
		&keyspb.QuotaSetRequest{Prefix: []byte("a/"), MaxKeys: 6}))
	_, got = undo(t, h, fmt.Sprintf(`"revision": %d, "apply": true, "seen": %d`, full, empty))
	if n := countKeys(t, m); !strings.Contains(got.Error, "limited to 6 keys") || n != 0 {
		t.Errorf("over a quota: %d keys, %q", n, got.Error)
	}
	expectPlanFiles(t, m, 0)
}

func expectPlanFiles(t *testing.T, m *membertest.Member, want int) {
	t.Helper()
	fs, dir := m.PlanDir()
	if names, err := fs.List(dir); err != nil || len(names) != want {
		t.Errorf("got the files %q, %v; want %d", names, err, want)
	}
}

func TestUndoIsFinishedAfterACompactionAndARestart(t *testing.T) {
	m, _ := openPast(t, Config{})
	full := putLarge(t, m)
	apply := fmt.Sprintf(`"revision": %d, "apply": true, "seen": %d`, full, deleteKeys(t, m))
	stopping := MemberOf(m.Server)
	stopping.Keys = &stoppingKeys{m.Keys, 1}
	_, stopped := undo(t, New(stopping, Config{}), apply)
	_, abandoned := undo(t, New(stopping, Config{}), apply)
	if stopped.Applied != 2 || stopped.Error != "stopped" {
		t.Fatalf("got %+v", stopped)
	}
	membertest.MustSucceed(t)(m.Keys.Compact(t.Context(),
		&pb.CompactionRequest{Revision: m.Local.Revision()}))
	membertest.MustSucceed(t)(nil, m.Close())
	m = membertest.OpenReady(t, m.Config)
	h := New(MemberOf(m.Server), Config{})
	if got := do(h, "GET", undoPlansPath); !strings.Contains(got, stopped.Resume) {
		t.Errorf("the undo is not listed: %s", got)
	}
	undo(t, h, fmt.Sprintf(`"resume": %q, "discard": true`, abandoned.Resume))
	resume := fmt.Sprintf(`"resume": %q`, stopped.Resume)
	if _, got := undo(t, h, resume); len(got.Changes) != 5 || countKeys(t, m) != 2 {
		t.Errorf("preview: %+v", got)
	}
	expectPlanFiles(t, m, 1)
	_, got := undo(t, h, resume+`, "apply": true`)
	if got.Applied != 5 || got.Revert != "13-15" || countKeys(t, m) != 7 {
		t.Errorf("apply: %+v", got)
	}
	expectPlanFiles(t, m, 0)
	if status, _ := undo(t, h, `"resume": "../IDENTITY"`); status != http.StatusNotFound {
		t.Errorf("a path as the ID: status %d", status)
	}
}

func TestUnfinishedUndosFollowThePermissions(t *testing.T) {
	check, ctx := membertest.MustSucceed(t), t.Context()
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.Tuning.BcryptCost = 4
	m := membertest.OpenReady(t, cfg)
	m.MustPut(t, "a/k", "v")
	for name, perm := range map[string]*authpb.Permission{
		"root":   {Key: []byte("z")},
		"writer": {PermType: authpb.Permission_READWRITE, Key: []byte("a/"), RangeEnd: []byte("a0")},
		"reader": {Key: []byte("a/"), RangeEnd: []byte("a0")},
		"other":  {PermType: authpb.Permission_READWRITE, Key: []byte("a/"), RangeEnd: []byte("a/l")},
	} {
		check(m.Accounts.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: name}))
		check(m.Accounts.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		check(m.Accounts.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
		check(m.Accounts.RoleGrantPermission(ctx,
			&pb.AuthRoleGrantPermissionRequest{Name: name, Perm: perm}))
	}
	check(m.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	stopping := MemberOf(m.Server)
	stopping.Keys = &stoppingKeys{m.Keys, 0}
	h := New(stopping, Config{})
	as := func(user string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.SetBasicAuth(user, user)
			h.ServeHTTP(w, r)
		})
	}
	const apply = `"revision": 1, "apply": true, "seen": 2`
	var last undoResult
	for range maxUnfinishedUndos {
		_, last = undo(t, as("writer"), apply)
	}
	if status, _ := undo(t, as("writer"), apply); status != http.StatusConflict {
		t.Errorf("beyond the limit: status %d", status)
	}
	if got := do(as("other"), "GET", undoPlansPath); !strings.Contains(got, `"plans":[]`) {
		t.Errorf("a user who may not read the whole prefix got %s", got)
	}
	for i, user := range []string{"other", "reader", "writer"} {
		status, _ := undo(t, as(user), fmt.Sprintf(`"resume": %q, "discard": true`, last.Resume))
		if want := []int{404, 403, 200}[i]; status != want {
			t.Errorf("discarded by %s: status %d, want %d", user, status, want)
		}
	}
	expectPlanFiles(t, m, maxUnfinishedUndos-1)
}
