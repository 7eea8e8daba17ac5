package logical

import (
	"net"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// testPort checks that a client port can be opened. It retries briefly, because a machine with the
// same address tests the port at the same time.
func (m *env) testPort(number int) error {
	backoff := wait.Backoff{Min: 2 * time.Millisecond, Max: time.Second, Jitter: true}
	for try := 1; ; try++ {
		port, err := m.cfg.Listen(number, closeConnections)
		if err == nil {
			return port.Close()
		}
		if try == 8 || !m.sharesAddress(number) || !backoff.Wait(m.ctx) {
			return err
		}
	}
}

// closeConnections is a portmux.Config.Divert for a port that is only being tested.
func closeConnections(net.Conn) func(net.Conn) {
	return func(conn net.Conn) { _ = conn.Close() }
}

// sharesAddress reports whether another machine has the same URLs for a cluster's port as this one.
func (m *env) sharesAddress(port int) bool {
	root, own := m.roster.root(), atPort(m.cfg.Root.AdvertiseClientURLs, port)
	return root != nil && len(own) > 0 && slices.ContainsFunc(root.Local.Members(),
		func(row store.Member) bool {
			return row.Name != m.name && slices.Equal(atPort(row.ClientURLs, port), own)
		})
}
