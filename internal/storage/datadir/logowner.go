package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// ownerFile is in the directory of a separate Raft log, so that it moves with the log. Releases up
// to 0.5.0 ignore it.
const ownerFile = "OWNER"

// logOwner is the content of ownerFile: the data directory that last wrote to the log.
type logOwner struct {
	// Token is also in that directory's identity. It is empty if there is no ownerFile.
	Token string `json:"token"`
	// DataDir is the absolute path that the directory had.
	DataDir string `json:"dataDir"`
	// Addresses are those at which its member ran.
	Addresses string `json:"addresses,omitempty"`
	// UnpairedBoot is the log's boot number from before it had a token, or 0 if that is unknown.
	UnpairedBoot uint64 `json:"unpairedBoot,omitempty"`
	// Former lists the log's previous tokens, the oldest first. "" stands for the time without one.
	Former []string `json:"former,omitempty"`
}

// maxFormerTokens is the number of starts by which a data directory can be older than its log.
const maxFormerTokens = 1000

// replaceToken makes token the current one.
func (o *logOwner) replaceToken(token string) {
	kept := o.Former[max(0, len(o.Former)+1-maxFormerTokens):]
	o.Former = append(slices.Clone(kept), o.Token)
	o.Token = token
}

// succeeds reports whether the log has had the token of a data directory before.
func (o *logOwner) succeeds(id Identity) bool {
	return slices.Contains(o.Former, id.LogToken) ||
		(id.NextLogToken != "" && slices.Contains(o.Former, id.NextLogToken))
}

// errCorruptOwner is returned for an ownerFile that cannot be decoded.
var errCorruptOwner = errors.New("the " + ownerFile + " file is corrupt")

func decodeOwner(file []byte) (logOwner, error) {
	var owner logOwner
	line, _, _ := bytes.Cut(file, []byte("\n"))
	intact := bytes.Equal(file, withChecksum(line))
	if !intact || json.Unmarshal(line, &owner) != nil || owner.Token == "" {
		return logOwner{}, errCorruptOwner
	}
	return owner, nil
}

// readOwner returns the owner of the log in logPath, or the zero value if none is recorded.
func readOwner(fs vfs.FS, logPath string) (logOwner, error) {
	f, err := fs.Open(fs.PathJoin(logPath, ownerFile))
	if diskerr.IsAbsent(err) {
		return logOwner{}, nil
	}
	if err != nil {
		return logOwner{}, err
	}
	defer f.Close()
	file, err := io.ReadAll(io.LimitReader(f, maxIdentityBytes))
	if err != nil {
		return logOwner{}, err
	}
	return decodeOwner(file)
}

// writeOwner durably records d as the owner of its Raft log. It sets owner.DataDir.
func (d *Dir) writeOwner(owner logOwner) error {
	owner.DataDir = d.path
	if vfs.Root(d.fs) == vfs.Default {
		abs, err := filepath.Abs(d.path)
		if err != nil {
			return err
		}
		owner.DataDir = abs
	}
	path := d.fs.PathJoin(d.LogPath(), ownerFile)
	return disk.Replace(d.fs, path, bytes.NewReader(encodeLine(owner)))
}

// ownerLocation is what is now at the path that a logOwner records.
type ownerLocation int

const (
	ownerGone      ownerLocation = iota // no directory that uses this log, or no owner is recorded
	ownerHere                           // the data directory in question
	ownerElsewhere                      // another data directory, which could start with this log
)

// locate compares the owner of the log in logPath with the data directory at path.
func (o logOwner) locate(fs vfs.FS, path, logPath string) (ownerLocation, error) {
	if o.Token == "" {
		return ownerGone, nil
	}
	failed := func(err error) (ownerLocation, error) {
		if !diskerr.IsTemporary(err) {
			// A member may have no access to the place from which its directory was moved. If the
			// directory there is the original, the next token locks it out.
			return ownerGone, nil
		}
		return ownerGone, fmt.Errorf("failed to examine %s, which last used it: %w", o.DataDir, err)
	}
	here, err := isSameDir(fs, o.DataDir, path)
	if err != nil {
		return failed(err)
	}
	if here {
		return ownerHere, nil
	}
	other, err := locate(fs, o.DataDir).Read()
	if err != nil {
		return failed(err)
	}
	usesLog, err := isSameDir(fs, other.LogPath(fs, o.DataDir), logPath)
	if err != nil {
		return failed(err)
	}
	if usesLog && other.compareToken(o.Token) != tokenDiffers {
		return ownerElsewhere, nil
	}
	return ownerGone, nil
}

// isSameDir reports whether two paths lead to one directory, through whatever links and mounts.
func isSameDir(fs vfs.FS, a, b string) (bool, error) {
	same := fs.PathJoin(a) == fs.PathJoin(b)
	if same || vfs.Root(fs) != vfs.Default {
		return same, nil
	}
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	err := errors.Join(errA, errB)
	if diskerr.IsAbsent(err) {
		return false, nil
	}
	return err == nil && os.SameFile(infoA, infoB), err
}
