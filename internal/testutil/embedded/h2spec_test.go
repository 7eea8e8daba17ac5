package embedded

import (
	"crypto/tls"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// TestH2specOfAMember runs h2spec against the client ports of a complete member, with and without
// TLS. Those ports also serve non-gRPC requests and HTTP/1.1.
func TestH2specOfAMember(t *testing.T) {
	testrun.RequireH2Spec(t)
	dir := t.TempDir()
	made, err := tlsconfig.SelfSigned(filepath.Join(dir, "tls"), []string{"127.0.0.1"}, 1,
		time.Now(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	secure, err := made.Server()
	if err != nil {
		t.Fatal(err)
	}
	var listeners []net.Listener
	for range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
	}
	member, err := kvorum.Open(kvorum.Config{
		DataDir:         filepath.Join(dir, "data"),
		ClientListeners: []net.Listener{listeners[0], tls.NewListener(listeners[1], secure)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	<-member.Ready()
	t.Run("plain", func(t *testing.T) { testrun.RunH2Spec(t, listeners[0].Addr()) })
	t.Run("TLS", func(t *testing.T) { testrun.RunH2Spec(t, listeners[1].Addr(), "-t", "-k") })
}
