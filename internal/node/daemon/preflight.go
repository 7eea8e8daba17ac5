package daemon

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Prepare converts flags to a node's configuration, and checks that Run could open the log files.
func Prepare(flags *config.Config) (*node.Config, error) {
	cfg, err := config.NodeConfig(flags)
	if err != nil {
		return nil, err
	}
	if err := CheckLogs(flags, cfg); err != nil {
		return nil, err
	}
	return cfg, nil
}

// CheckLogs returns an error if Run could not open the server log or the audit log.
func CheckLogs(flags *config.Config, cfg *node.Config) error {
	_, unused := io.Pipe() // the logger is discarded
	testFile := func(path string) (io.WriteCloser, error) { return unused, checkAppend(path) }
	_, closeLogs, err := openLogsWith(flags, Streams{}, testFile)
	if err != nil {
		return err
	}
	closeLogs()
	return checkAuditLog(cfg)
}

func checkAuditLog(cfg *node.Config) error {
	if a := cfg.Server.Audit; a != nil && !config.IsStdout(a.Path) {
		if err := checkAppend(a.Path); err != nil {
			return fmt.Errorf("--audit-log: %w: specify a file in a writable directory", err)
		}
	}
	return nil
}

// reloader returns the value of node.Config.Reload.
func reloader(flags *config.Config) func() (*node.Config, error) {
	return func() (*node.Config, error) {
		next, err := flags.Reload()
		if next == nil || err != nil {
			return nil, err
		}
		return Prepare(next)
	}
}

// checkAppend returns an error if a log file could be neither opened nor created.
func checkAppend(path string) error {
	if tlsconfig.IsPipe(path) { // its reader would see the end of the file
		return nil
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		if f, err = os.CreateTemp(filepath.Dir(path), ".write-test"); err == nil {
			defer os.Remove(f.Name())
		}
	}
	if err != nil {
		return err
	}
	return f.Close()
}
