package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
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
// default DataDir, so one could otherwise apply the commands of another.
func openAs(program string, cfg Config) (*Member, error) {
	cfg.program = program
	if program == "" || cfg.FS != nil {
		return Open(cfg)
	}
	data := filepath.Join(cfg.withDefaults().DataDir, cfg.ID)
	if err := checkProgram(program, data); err != nil {
		cfg.closeListeners()
		return nil, err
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

// checkProgram fails if a member's directory exists, and its record names another program.
func checkProgram(program, data string) error {
	record := data + programSuffix
	text, err := os.ReadFile(record)
	if err == nil {
		_, err = os.Stat(data)
	}
	switch writer := strings.TrimSpace(string(text)); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR): // Open reports the latter
		return nil
	case err != nil:
		return fmt.Errorf("failed to check which program has written %s: %w", data, err)
	case writer != "" && writer != program: // a crash can leave the record empty
		return fmt.Errorf("%s has the data of another program, %s: choose another "+
			"--raft_data_dir, or delete %s if the program was only renamed", data, writer, record)
	}
	return nil
}

// votingProgram returns the name of the program that all voters must run, or "" if any will do.
func (c *Config) votingProgram() string {
	if c.Learner || c.SkipDivergenceCheck {
		return ""
	}
	return c.program
}
