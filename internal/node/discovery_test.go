package node

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
)

// loopbackSRV has a record on 127.0.0.1 for each service, with the given port.
type loopbackSRV map[string]int

func (loopbackSRV) LookupHost(_ context.Context, host string) ([]string, error) {
	return []string{host}, nil
}

func (ports loopbackSRV) LookupSRV(
	_ context.Context, service, _, _ string,
) (string, []*net.SRV, error) {
	return "", []*net.SRV{{Target: "127.0.0.1", Port: uint16(ports[service])}}, nil
}

// TestSRVRecordOfTheOtherScheme has a record that is unused, or else belongs to a second member.
func TestSRVRecordOfTheOtherScheme(t *testing.T) {
	for user, want := range map[string]lifecycle.Action{
		"nobody": lifecycle.Wait, "this member": lifecycle.Wait, "another member": lifecycle.Bootstrap,
	} {
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()
		go func() {
			for conn, err := socket.Accept(); err == nil; conn, err = socket.Accept() {
				conn.Close()
			}
		}()
		s := newStarter(vfs.NewMem())
		ports := loopbackSRV{"etcd-server": 1, "etcd-server-ssl": socket.Addr().(*net.TCPAddr).Port}
		switch user {
		case "nobody":
			ports["etcd-server-ssl"] = 2
		case "this member":
			s.listeners.peer = []net.Listener{socket}
		}
		s.Entry.SRV = &bootstrap.SRVCluster{
			Domain: "test", Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}, Resolver: ports,
		}
		s.observeDisk(lifecycle.Failure{})
		plan := lifecycle.Decide(s.observe(t.Context()).Facts)
		namesCause := strings.Contains(plan.Reason, "plain and TLS SRV records")
		if plan.Action != want || namesCause != (want == lifecycle.Wait) {
			t.Errorf("if %s listens: %v", user, plan)
		}
	}
}
