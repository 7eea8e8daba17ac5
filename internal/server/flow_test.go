package server

import (
	"testing"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// TestConnectionsOfOneApplicationShareAFlow checks that fair scheduling does not make the
// connections of kube-apiserver compete with each other.
func TestConnectionsOfOneApplicationShareAFlow(t *testing.T) {
	s := new(Server)
	client := func(address, certificate string) auth.Client {
		return auth.NewClient(auth.GRPC, address, certificate)
	}
	for name, c := range map[string]struct {
		a, b auth.Client
		same bool
	}{
		"one host":         {client("10.0.0.1:1", ""), client("10.0.0.1:2", ""), true},
		"two hosts":        {client("10.0.0.1:1", ""), client("10.0.0.2:1", ""), false},
		"one certificate":  {client("10.0.0.1:1", "api"), client("10.0.0.2:1", "api"), true},
		"two certificates": {client("10.0.0.1:1", "api"), client("10.0.0.1:2", "cni"), false},
	} {
		if same := s.flowOf("", c.a) == s.flowOf("", c.b); same != c.same {
			t.Errorf("%s: same flow is %t, want %t", name, same, c.same)
		}
	}
}
