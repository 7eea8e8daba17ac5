package pki

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"reflect"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// state is the content of Config.File. The lists are verified again when they are loaded.
type state struct {
	Lists message  `json:"lists"`
	Peers []string `json:"peers"`
	// Voters has the URLs of each other voter. Release 0.6.0 omits it.
	Voters [][]string `json:"voters,omitempty"`
	// CutOff and ClientChains have link.isCutOff and link.client, by URL.
	CutOff       []string            `json:"cutOff,omitempty"`
	ClientChains map[string][][]byte `json:"clientChains,omitempty"`
}

// Stored returns the lists in a Config.File, in DER and unverified, and the peer URLs of each other
// voter, without those that are cut off. It returns none if the file is unusable, which the member
// logs.
func Stored(path string) (lists [][]byte, voters [][]string) {
	file := stateFile{fs: vfs.Default, path: path, log: slog.New(slog.DiscardHandler)}
	s := file.load()
	if s.Voters == nil {
		s.Voters = slices.Collect(slices.Chunk(s.Peers, 1))
	}
	isCutOff := func(url string) bool { return slices.Contains(s.CutOff, url) }
	for _, urls := range s.Voters {
		voters = append(voters, slices.DeleteFunc(slices.Clone(urls), isCutOff))
	}
	return s.Lists.lists(), voters
}

// stateFile reads and writes Config.File. Its errors are only logged: the peers have the lists too,
// and a failing disk is for the member to report and for autopilot to repair.
type stateFile struct {
	fs   vfs.FS
	path string
	log  *slog.Logger

	// isLoaded is set once the file has been read, or is known not to exist.
	isLoaded bool
	// savedVersion and saved, which lacks the lists, describe the last successful write.
	savedVersion uint64
	saved        state
	// isFailing is set from a logged error until the next successful write.
	isFailing bool
}

func (f *stateFile) load() (s state) {
	data, err := f.read()
	f.isLoaded = err == nil || errors.Is(err, os.ErrNotExist)
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		f.warn("failed to read the stored revocation lists; using those of the peers", err)
	}
	return s
}

func (f *stateFile) read() ([]byte, error) {
	file, err := f.fs.Open(f.path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	// A limit would lift every revocation at a restart. The member has held all of this in memory.
	return io.ReadAll(file)
}

// save writes the file unless it is current, or has yet to be loaded.
func (f *stateFile) save(s state, version uint64) {
	rest := s
	rest.Lists = nil
	isCurrent := version == f.savedVersion && reflect.DeepEqual(rest, f.saved)
	if isCurrent || !f.isLoaded {
		return
	}
	if err := f.write(s); err != nil {
		f.warn("failed to store the revocation lists; retrying", err)
		return
	}
	f.savedVersion, f.saved, f.isFailing = version, rest, false
}

func (f *stateFile) write(s state) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	// A data directory that has vanished must not reappear on the volume below its mount.
	dir := f.fs.PathDir(f.path)
	if _, err := f.fs.Stat(f.fs.PathDir(dir)); err != nil {
		return err
	}
	if err := disk.MakeDir(f.fs, dir); err != nil {
		return err
	}
	return disk.Replace(f.fs, f.path, bytes.NewReader(data))
}

func (f *stateFile) warn(message string, err error) {
	if !f.isFailing {
		f.log.Warn(message, "file", f.path, "error", err)
	}
	f.isFailing = true
}
