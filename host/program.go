package host

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"strings"
)

// programSuffix follows the member's ID in the name of the file, in DataDir, that names the program
// that has written the member's data.
const programSuffix = ".program"

// runningProgram returns the name of the main package, or "" if that is unknown.
func runningProgram() string {
	build, ok := debug.ReadBuildInfo()
	if !ok || build.Path == "" || build.Path == "command-line-arguments" { // as in "go run main.go"
		return ""
	}
	return path.Base(build.Path)
}

// openAs opens a member, and records the program beside its data. All programs have the same
// default DataDir, so one can find the commands of another. That is only a warning, because the
// program may have been renamed.
func openAs(program string, cfg Config) (*Member, error) {
	if program == "" || cfg.FS != nil {
		return Open(cfg)
	}
	data := filepath.Join(cfg.withDefaults().DataDir, cfg.ID)
	if writer := recordedProgram(cfg.Logger, data); writer != "" && writer != program {
		cfg.Logger.Warn("another program has written this member's data; unless it was only "+
			"renamed, stop and use another data directory", "directory", data, "program", writer)
	}
	m, err := Open(cfg)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(data+programSuffix, []byte(program+"\n"), 0o600); err != nil {
		cfg.Logger.Info("failed to record the program's name", "error", err)
	}
	return m, nil
}

// recordedProgram returns the program that has written a member's directory, or "" if there is no
// such directory or no record.
func recordedProgram(log *slog.Logger, data string) string {
	_, statErr := os.Stat(data)
	text, readErr := os.ReadFile(data + programSuffix)
	err := errors.Join(statErr, readErr)
	if err == nil {
		return strings.TrimSpace(string(text))
	}
	if !errors.Is(err, fs.ErrNotExist) {
		log.Warn("failed to check which program has written the data", "error", err)
	}
	return ""
}
