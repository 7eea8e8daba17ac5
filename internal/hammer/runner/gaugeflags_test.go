package runner

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestFlagsHaveNoSecrets(t *testing.T) {
	for vars, want := range map[string]string{
		`{"cmdline": ["/bin/etcd", "--name", "a", "--unsafe-no-fsync"], "memstats": {}}`: "--name " +
			"a --unsafe-no-fsync",
		`{"cmdline": ["x", "--discovery-password", "-1", "--join-user=a:b", "--password"]}`: "" +
			"--discovery-password (hidden) --join-user=(hidden) --password",
		`{"cmdline": ["x", "--archive=s3://a:b/c@d?token=e"]}`: "--archive=" +
			"s3://(hidden)@d?token=(hidden)",
		`{"cmdline": ["x", "--discovery-token=a", "--auth-token-ttl=3"]}`: "--discovery-token=" +
			"(hidden) --auth-token-ttl=3",
		`{"cmdline": []}`: "",
		`<html>`:          "",
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/debug/vars" {
				_, _ = io.WriteString(w, vars) // a failure shows in the client's result
			}
		}))
		if got := strings.Join(GaugeFlags(t.Context(), s.URL, nil), " "); got != want {
			t.Errorf("%s: got %q, want %q", vars, got, want)
		}
		s.Close()
	}
}
