package demo

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"strings"
)

// This file keeps the files of one experiment apart from those of the previous one.

// groupSuffix follows the name of a command log in that of the file that has the log's group ID.
const groupSuffix = ".group"

// groupOfData returns the group ID in the identity file of the member's data directory. It returns
// "" if the member has no data or no group yet.
func (o *Options) groupOfData() (string, error) {
	name := filepath.Join(o.Dir, o.ID, "IDENTITY")
	text, err := readOptional(name)
	if text == "" {
		return "", err
	}
	var identity struct{ Cluster string }
	// The decoder stops before the second line, which is a checksum.
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&identity); err != nil {
		return "", fmt.Errorf("read %s: %w", name, err)
	}
	if identity.Cluster == "0" {
		return "", nil
	}
	return identity.Cluster, nil
}

// recordGroup writes the member's group ID beside the command log, once the member has a group.
func (s *Server) recordGroup(o Options) {
	select {
	case <-s.Member.Started():
	case <-s.ctx.Done():
		return
	}
	group, err := o.groupOfData()
	if err == nil {
		err = os.WriteFile(o.logPath()+groupSuffix, []byte(group+"\n"), 0o600)
	}
	if err != nil {
		logger().Error("failed to record the group of the command log", "error", err)
	}
}

// setOldLogAside renames a command log that was not written for the member's data. Command IDs are
// Raft indexes, so a new group's commands would count as logged already.
func (o *Options) setOldLogAside() error {
	group, err := o.groupOfData()
	if err != nil {
		return err
	}
	logged, err := readOptional(o.logPath() + groupSuffix)
	if err != nil {
		return err
	}
	// The log of an earlier release has no recorded group.
	if group != "" && (logged == group || logged == "") {
		return nil
	}
	// The record goes last, so that the old log never appears to be of an earlier release.
	if err := o.renameLog(); err != nil {
		return err
	}
	return os.RemoveAll(o.logPath() + groupSuffix)
}

// renameLog gives the command log the first unused number as a suffix, unless it is empty.
func (o *Options) renameLog() error {
	if info, err := os.Stat(o.logPath()); err != nil || info.Size() == 0 {
		return nil // opening the log reports a real error
	}
	for n := 1; ; n++ {
		kept := fmt.Sprintf("%s.%d", o.logPath(), n)
		if _, err := os.Lstat(kept); err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		logger().Warn("starting a new command log, because the member's data is missing or of "+
			"another group", "old", kept)
		return os.Rename(o.logPath(), kept)
	}
}

// ClaimData records that this program writes the data of member id in dir. It returns an error if
// another program has written that data. The programs share the default directory, but not their
// commands.
func ClaimData(dir, id string) error {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		return nil
	}
	program := path.Base(build.Path)
	data := filepath.Join(dir, id)
	writer, err := readOptional(data + ".program")
	if err != nil {
		return err
	}
	// Data of an earlier release has no record, and a record can outlast its data.
	if writer != "" && writer != program {
		if _, err := os.Stat(data); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s holds the data of %s: use another directory", data, writer)
		}
	}
	if err := os.MkdirAll(filepath.Dir(data), 0o700); err != nil {
		return err
	}
	return os.WriteFile(data+".program", []byte(program+"\n"), 0o600)
}

// readOptional returns the trimmed text of a file, or "" if it does not exist.
func readOptional(name string) (string, error) {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}
