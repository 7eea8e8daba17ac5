package console

import (
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
)

func TestMoments(t *testing.T) {
	m, notes := newFakeMember(), diagnostics.New(nil)
	began := time.Date(2026, 12, 20, 14, 0, 0, 0, time.UTC)
	for i := range int64(3) {
		notes.Timeline.Record(began.Add(time.Duration(i)*time.Minute), 10+i)
	}
	h := New(allOf(m), Config{Notes: notes})
	const from = `200 application/json {"from":"2026-12-20T14:00:00Z","moments":[`
	for _, c := range []struct{ target, want string }{
		{
			"moments?time=2026-12-20T15:01:59%2b01:00",
			from + `{"revision":11,"time":"2026-12-20T14:01:00Z"}]}`,
		},
		{"moments?time=2026-12-20T13:59:59Z", from + "]}"},
		{
			"moments?rev=13,12,10,11",
			from + `{"revision":12,"time":"2026-12-20T14:02:00Z"},{"revision":11,"time":"2026-12-20T14:01:00Z"}]}`,
		},
		{"moments?time=noon", `400 application/json {"error":"bad_request","message":"time=noon: expected a time`},
		{"moments", "400 "},
		{"moments?rev=1,", "400 "},
		{"moments?rev=1" + strings.Repeat(",1", maxMoments-1), from + "]}"},
		{"moments?rev=1" + strings.Repeat(",1", maxMoments), "400 "},
	} {
		if got := do(h, "GET", "/console/v1/"+c.target); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.target, got, c.want)
		}
	}
	m.authErr = auth.ErrUserEmpty
	if got := do(h, "GET", "/console/v1/moments?rev=12"); !strings.HasPrefix(got, "401 ") {
		t.Errorf("an anonymous request: %s", got)
	}
	if got := do(New(allOf(newFakeMember()), Config{}), "GET", "/console/v1/moments?rev=12"); got !=
		`200 application/json {"moments":[]}` {
		t.Errorf("a member without diagnostics: %s", got)
	}
}
