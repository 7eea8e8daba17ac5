package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	identityFormat = 1
	// migratedFormat is the format of a directory that was migrated from etcd. Versions that
	// support only format 1 would skip the log entries that came from etcd.
	migratedFormat = 2
	// replayedFormat is the format of a migrated directory whose log entries are applied by etcd's
	// rules. Release 8451e20 would reject some of them.
	replayedFormat = 3
	// followingFormat is the format of a directory whose member still uses etcd's protocol. Older
	// releases would treat its database as authoritative, and miss its Raft log.
	followingFormat = 4
	// maxIdentityBytes is the maximum size of the identity file.
	maxIdentityBytes = 64 << 10
)

// Identity records the member and cluster that a data directory belongs to.
type Identity struct {
	Cluster uint64
	Member  group.MemberID
	Name    string
	// Complete is false until the Raft log and the database have been created.
	Complete bool
	// Disk is a random ID that the member generates for this directory, so that peers can detect a
	// lost data directory (invariant R24).
	Disk string
	// Joined is true if the member joined a running cluster. Its ID then cannot be derived from the
	// bootstrap flags.
	Joined bool
	// Removed is true if the member was removed from its cluster. It can no longer start.
	Removed bool
	// ForceNew records the progress of --force-new-cluster. A start without that flag clears it.
	ForceNew ForceNewPhase
	// Forced is set once --force-new-cluster has been applied. The whole Raft log can then not
	// replace the database, because it has no record of the jump of the revision.
	Forced bool
	// InitialState describes the data with which the member bootstrapped, in a form that the caller
	// defines. It is empty if the member joined.
	InitialState string
	// ClustersPoint is the restore.ClustersPoint of the restore that created the member, or "".
	ClustersPoint string
	// PeerURLs is the comma-separated list of peer URLs that the cluster has for this member.
	PeerURLs string
	// LogDir is the value of --wal-dir if the Raft log is outside the data directory.
	LogDir string
	// LogToken pairs the directory with a separate Raft log; see pairing.go. While it is being
	// replaced, the log may already have NextLogToken.
	LogToken, NextLogToken string
	// Etcd describes the migration from etcd. It is zero if the directory was not migrated.
	Etcd Etcd
}

// Etcd describes the files of etcd from which a directory was migrated.
type Etcd struct {
	// Database is bbolt's transaction counter at the migration. It does not identify a
	// database, but it is all that release 8451e20 records and compares.
	Database uint64 `json:"database,omitempty"`
	// Fingerprint identifies the contents of etcd's database and the end of its WAL.
	Fingerprint string `json:"fingerprint,omitempty"`
	// Replayed is set if the migrated log entries are marked to be applied by etcd's rules.
	Replayed bool `json:"replayed,omitempty"`
	// Files is the location of etcd's files.
	Files EtcdFiles `json:"files,omitempty"`
	// Settled is set once the cluster has committed an entry under Kvorum.
	Settled bool `json:"settled,omitempty"`
	// Following is set until the cutover of a rolling migration. The member then keeps its Raft
	// log in etcd's WAL, and its database is derived from etcd's files. That database is valid only
	// if Database is the transaction counter of etcd's database.
	Following bool `json:"following,omitempty"`
	// Version is the exact version of the etcd cluster that the member follows, if it is known.
	Version string `json:"version,omitempty"`
}

// EtcdFiles is the location of etcd's files in a migrated directory.
type EtcdFiles string

// The values of EtcdFiles, in the order in which they occur.
const (
	// EtcdInPlace means that etcd can still start on the directory.
	EtcdInPlace EtcdFiles = ""
	// EtcdMoving means that the files are outdated and are being moved out of etcd's reach.
	EtcdMoving EtcdFiles = "moving"
	// EtcdMoved means that the files have been moved and replaced by placeholders; see Dir.Guard.
	EtcdMoved EtcdFiles = "moved"
	// EtcdRestoring means that a rollback to etcd is moving the files back.
	EtcdRestoring EtcdFiles = "restoring"
)

// ForceNewPhase is the progress of --force-new-cluster.
type ForceNewPhase string

// The values of ForceNewPhase. Between the two, the Raft log and the database may contain changes
// that the old cluster never committed, so the next start completes the operation even without the
// flag.
const (
	ForceNewStarted ForceNewPhase = "begun"
	ForceNewDone    ForceNewPhase = "done"
)

// identityLine is the JSON in the identity file. The file has one line of JSON and one line with
// its CRC-32C:
//
//	{"format":1,"cluster":"cdf818194e3a8c32","member":"8e9e05c52164694d","name":"a",...}
//	crc32c=0badcafe
type identityLine struct {
	Format       int           `json:"format"`
	Cluster      string        `json:"cluster"`
	Member       string        `json:"member"`
	Name         string        `json:"name"`
	Complete     bool          `json:"complete"`
	Disk         string        `json:"disk,omitempty"`
	Joined       bool          `json:"joined,omitempty"`
	Removed      bool          `json:"removed,omitempty"`
	ForceNew     ForceNewPhase `json:"alone,omitempty"`
	Forced       bool          `json:"forced,omitempty"`
	InitialState string        `json:"began,omitempty"`
	Clusters     string        `json:"clustersPoint,omitempty"`
	PeerURLs     string        `json:"peerURLs,omitempty"`
	LogDir       string        `json:"logDir,omitempty"`
	LogToken     string        `json:"logToken,omitempty"`
	NextLogToken string        `json:"nextLogToken,omitempty"`
	Etcd         Etcd          `json:"etcd,omitzero"`
}

func (id Identity) encode() []byte {
	format := identityFormat
	if id.Etcd != (Etcd{}) {
		format = migratedFormat
	}
	if id.Etcd.Replayed {
		format = replayedFormat
	}
	if id.Etcd.Following {
		format = followingFormat
	}
	return identityLine{
		Format: format, Cluster: strconv.FormatUint(id.Cluster, 16),
		Member: id.Member.String(), Name: id.Name, Complete: id.Complete, Disk: id.Disk,
		Joined: id.Joined, Removed: id.Removed, ForceNew: id.ForceNew,
		InitialState: id.InitialState, Clusters: id.ClustersPoint, Forced: id.Forced,
		PeerURLs: id.PeerURLs, LogDir: id.LogDir, Etcd: id.Etcd,
		LogToken: id.LogToken, NextLogToken: id.NextLogToken,
	}.encode()
}

func (l identityLine) encode() []byte { return encodeLine(l) }

// encodeLine returns a file with one line of JSON and one with its checksum.
func encodeLine(content any) []byte {
	// It cannot fail: content has only strings, numbers and booleans
	line := assert.Must(json.Marshal(content))
	return withChecksum(line)
}

func withChecksum(line []byte) []byte {
	file := fmt.Appendf(nil, "%s\n", line)
	return fmt.Appendf(file, "%s\n", checksumLine(file))
}

// checksumLine returns the second line of the file, without its newline.
func checksumLine(line []byte) string {
	return fmt.Sprintf("crc32c=%08x", crc32.Checksum(line, crc32.MakeTable(crc32.Castagnoli)))
}

func decodeIdentity(b []byte) (Identity, error) {
	line, sum, ok := strings.Cut(string(b), "\n")
	if want := checksumLine([]byte(line + "\n")); !ok || sum != want+"\n" {
		return Identity{}, fmt.Errorf("%w: checksum mismatch in the %s file: found %q, expected "+
			"%q: restore the file from a backup, or remove this member from the cluster and add "+
			"it back with an empty data directory", ErrDamaged, identityFile,
			strings.TrimSpace(sum), want)
	}
	var l identityLine
	if err := json.Unmarshal([]byte(line), &l); err != nil {
		return Identity{}, fmt.Errorf("%w: invalid %s file: %w", ErrDamaged, identityFile, err)
	}
	if l.Format < identityFormat || l.Format > followingFormat {
		return Identity{},
			fmt.Errorf("%w: found format %d, but this binary supports formats up to %d: run the "+
				"newer Kvorum version that wrote it", ErrNewer, l.Format, followingFormat)
	}
	cluster, err1 := strconv.ParseUint(l.Cluster, 16, 64)
	member, err2 := strconv.ParseUint(l.Member, 16, 64)
	if err := errors.Join(err1, err2); err != nil {
		return Identity{}, fmt.Errorf("%w: invalid %s file: %w", ErrDamaged, identityFile, err)
	}
	return Identity{
		Cluster: cluster, Member: group.MemberID(member), Name: l.Name, Complete: l.Complete,
		Disk: l.Disk, Joined: l.Joined, Removed: l.Removed, ForceNew: l.ForceNew,
		InitialState: l.InitialState, ClustersPoint: l.Clusters, Forced: l.Forced,
		PeerURLs: l.PeerURLs, LogDir: l.LogDir, Etcd: l.Etcd,
		LogToken: l.LogToken, NextLogToken: l.NextLogToken,
	}, nil
}

// ErrChanged is returned if two reads disagree on whether a directory has a member's data.
var ErrChanged = errors.New("it has changed or was unreadable during startup: check the disk, " +
	"and restart the member")

// Started reports whether path contains the data of a member that has completed its first start,
// and therefore knows its cluster. An unreadable identity counts as started, so that opening the
// directory reports the error.
func Started(fs vfs.FS, path string) bool {
	id, err := locate(fs, path).Read()
	if errors.Is(err, os.ErrNotExist) {
		return false
	}
	return err != nil || id.Complete
}

// ReadIdentity returns the identity of a data directory without changing anything. It returns
// ErrForeign if there is no identity, and ErrDamaged if the identity is corrupt.
func ReadIdentity(fs vfs.FS, path string) (Identity, error) {
	id, err := locate(fs, path).Read()
	if errors.Is(err, os.ErrNotExist) {
		return id, fmt.Errorf("data directory %s: %w: it has no %s file",
			path, ErrForeign, identityFile)
	}
	if err != nil {
		return id, fmt.Errorf("data directory %s: %w", path, err)
	}
	return id, nil
}

// Read returns the identity. The error wraps os.ErrNotExist if there is none.
func (d *Dir) Read() (Identity, error) {
	if d.layoutErr != nil {
		return Identity{}, d.layoutErr
	}
	if _, err := d.fs.Stat(d.join(identityFile)); err != nil {
		return Identity{}, err
	}
	f, err := d.fs.Open(d.join(identityFile))
	if err != nil {
		return Identity{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxIdentityBytes))
	if err != nil {
		return Identity{}, err
	}
	return decodeIdentity(b)
}

// Write atomically and durably replaces the identity.
func (d *Dir) Write(id Identity) error {
	return disk.Replace(d.fs, d.join(identityFile), bytes.NewReader(id.encode()))
}

// Update changes the identity of a running member. It is safe for concurrent use.
func (d *Dir) Update(change func(*Identity)) error {
	return d.Exclusively(func() error {
		have, err := d.Read()
		if err != nil {
			return err
		}
		next := have
		if change(&next); next == have {
			return nil
		}
		return d.Write(next)
	})
}

// Exclusively runs f while nothing else changes the identity of a running member, or moves the
// files that it describes. f may call Read and Write, but not Update.
func (d *Dir) Exclusively(f func() error) error {
	d.identityMu.Lock()
	defer d.identityMu.Unlock()
	return f()
}
