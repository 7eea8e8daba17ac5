package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"syscall"
)

// notifyVariable holds the socket on which systemd expects the readiness notification from a
// service with Type=notify.
const notifyVariable = "NOTIFY_SOCKET"

// notifyReady notifies systemd that the member is ready, if systemd expects a notification. Without
// it, systemd would terminate the service.
func notifyReady(log *slog.Logger) {
	path := os.Getenv(notifyVariable)
	if path == "" {
		return
	}
	conn, err := net.Dial("unixgram", path)
	if err == nil {
		_, err = conn.Write([]byte("READY=1"))
		_ = conn.Close()
	}
	if err != nil {
		log.Warn("failed to notify systemd of readiness", "socket", path, "error", err)
		return
	}
	log.Info("successfully notified init daemon")
}

// explainSandbox adds the remedy for a path that is read-only because of a unit's ProtectSystem.
func explainSandbox(err error) error {
	if !errors.Is(err, syscall.EROFS) || os.Getenv(notifyVariable) == "" {
		return err
	}
	return fmt.Errorf("%w. If the systemd unit makes it read-only, create the directory and add "+
		"ReadWritePaths=DIRECTORY under [Service] with \"systemctl edit\"", err)
}
