package node

import "testing"

func TestMembersCompareTheImitatedRelease(t *testing.T) {
	for flag, want := range map[string]string{"": "", "3.5.21": "3.5.21", "v3.5.21": "3.5.21"} {
		var c Config
		c.Server.EtcdVersion = flag
		if got := c.safeguards()["etcd-version"]; got != want {
			t.Errorf("--etcd-version=%s is reported as %q, want %q", flag, got, want)
		}
	}
}
