package console

import (
	"context"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kvorum/kvorum/internal/member/access"
)

func (m *fakeMember) KnownAccounts(context.Context) (access.KnownAccounts, error) {
	return m.accounts, nil
}

func TestUsers(t *testing.T) {
	m := newFakeMember()
	m.accounts = access.KnownAccounts{
		Enabled: true,
		Users:   []access.KnownUser{{Name: "ann", Roles: []string{"jobs"}}, {Name: "bob"}},
		Roles: []access.KnownRole{{Name: "jobs", Permissions: []*authpb.Permission{
			{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("b")},
		}}},
	}
	if got := do(New(allOf(m), Config{}), "GET", accountsPath); got != `200 application/json `+
		`{"enabled":true,"users":[{"name":"ann","roles":["jobs"]},{"name":"bob","roles":[]}],`+
		`"roles":[{"name":"jobs","permissions":[{"permType":"READWRITE","key":"YQ==",`+
		`"range_end":"Yg=="}]}],"more":false}` {
		t.Error(got)
	}
	m.accounts.Users = make([]access.KnownUser, maxAccounts+1)
	got := do(New(allOf(m), Config{}), "GET", accountsPath)
	if strings.Count(got, `"roles":[]`) != maxAccounts || !strings.HasSuffix(got, `"more":true}`) {
		t.Error(got)
	}
}
