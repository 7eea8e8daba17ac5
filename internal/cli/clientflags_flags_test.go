package cli_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// TestPasswordPromptOnce checks that the password is read once, regardless of how many clients a
// command opens.
func TestPasswordPromptOnce(t *testing.T) {
	f := &clientflags.Flags{}
	cmd := &cobra.Command{}
	f.Add(cmd)
	cmd.SetContext(t.Context())
	cmd.SetIn(strings.NewReader("secret\n"))
	cmd.SetErr(io.Discard)
	if err := cmd.ParseFlags([]string{"--user", "ann"}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		cfg, err := f.Config([]string{"127.0.0.1:2379"})
		if err != nil || cfg.User != "ann" || cfg.Password != "secret" {
			t.Fatalf("%s with the password %q, %v", cfg.User, cfg.Password, err)
		}
	}
}

// TestTimeoutFromEnvironment checks that KVORUM_TIMEOUT applies only if the flag is not set.
func TestTimeoutFromEnvironment(t *testing.T) {
	t.Setenv("KVORUM_TIMEOUT", "7s")
	for _, c := range []struct {
		args []string
		want time.Duration
	}{
		{nil, 7 * time.Second}, {[]string{"--timeout=2s"}, 2 * time.Second},
		{[]string{"--timeout=0s"}, 0},
	} {
		f := &clientflags.Flags{}
		cmd := &cobra.Command{}
		f.Add(cmd)
		if err := cmd.ParseFlags(c.args); err != nil {
			t.Fatal(err)
		}
		err := f.CheckTimeout()
		if f.Timeout != c.want || errors.As(err, new(*usage.Error)) != (c.want == 0) {
			t.Errorf("%q: %v, %v", c.args, f.Timeout, err)
		}
	}
}
