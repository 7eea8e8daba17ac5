package datadir

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Errors for a Raft log that is not the one of a data directory.
var (
	// ErrForeignLog is returned for the log of another data directory or member.
	ErrForeignLog = errors.New("the Raft log does not belong to this data directory")
	// ErrLogOutOfStep is returned for a log from another start of the same member.
	ErrLogOutOfStep = errors.New("the Raft log does not match this data directory")
	// ErrTwoLogs is returned if it is unknown which of two logs belongs to a data directory.
	ErrTwoLogs = errors.New("two Raft logs match this data directory")
)

// Pair is a data directory and the Raft log that was found for it.
type Pair struct {
	// Identity is that of the directory. Its LogDir is the location that Pairing describes.
	Identity Identity
	Pairing  Pairing

	path, logPath, ownerPath string
	owner                    logOwner
	// logMember is the member that the log names, if Pairing is OtherMember.
	logMember raftlog.Identity
	// secondLog is the path of another log that fits the directory as well, or empty.
	secondLog string
}

// FindPair finds the Raft log of the data directory at path, whose identity is id. Every command
// that reads or changes the log of a stopped member starts here. It changes nothing.
//
// If the recorded location lacks the directory's own log, FindPair tries walDir, which is --wal-dir
// or empty, and then the directory itself, into which a copy's log may have been put. If neither
// has it, the result describes the recorded location. If two logs fit, see CheckOneLog.
func FindPair(fs vfs.FS, path string, id Identity, walDir string) (Pair, error) {
	if id.LogDir == "" && walDir == "" {
		return Pair{Identity: id, Pairing: Paired}, nil
	}
	recorded, err := examinePair(fs, path, id, id.LogDir)
	isSettled := recorded.Pairing == Paired ||
		(recorded.Pairing.isOwn() && (id.LogDir == "" || id.LogDir == walDir))
	if err != nil || isSettled {
		return recorded, err
	}
	other, found, err := findOtherLog(fs, path, id, walDir)
	switch {
	case err != nil:
		return other, err
	case !found:
		return recorded, nil
	case !recorded.Pairing.isOwn():
		return other, nil
	}
	// Nothing proves that the recorded log is this directory's. It is the original's if both
	// directories were copied before a release with tokens ran, or if the original is not visible.
	same, err := isSameDir(fs, recorded.logPath, other.logPath)
	if err != nil || same {
		return recorded, err
	}
	if other.Identity.LogDir == "" { // only a log that the caller has named takes precedence
		recorded.secondLog = other.logPath
		return recorded, nil
	}
	other.secondLog = recorded.logPath
	return other, nil
}

// findOtherLog looks for the directory's own log outside of the recorded location.
func findOtherLog(fs vfs.FS, path string, id Identity, walDir string) (Pair, bool, error) {
	if walDir != "" && walDir != id.LogDir {
		given, err := examinePair(fs, path, id, walDir)
		if err != nil || given.Pairing.isOwn() {
			return given, err == nil, err
		}
	}
	if id.LogDir == "" {
		return Pair{}, false, nil
	}
	inside, err := examinePair(fs, path, id, "")
	// An interrupted MoveLog can leave an outdated log inside. It lacks the directory's token.
	outdated := inside.Pairing == Unrecorded && id.LogToken != ""
	return inside, inside.Pairing.isOwn() && !outdated, err
}

// examinePair compares a data directory with the log in walDir, or with the one inside if walDir is
// empty.
func examinePair(fs vfs.FS, path string, id Identity, walDir string) (Pair, error) {
	isSeparate := id.LogDir != "" || walDir != ""
	p := Pair{Identity: id, path: path}
	p.Identity.LogDir = walDir
	p.logPath = p.Identity.LogPath(fs, path)
	p.ownerPath = fs.PathJoin(p.logPath, ownerFile)
	hasLog, err := raftlog.Exists(fs, p.logPath)
	if err != nil {
		return p, fmt.Errorf("failed to check for the Raft log: %w", err)
	}
	// A log that is inside is copied and moved with its directory.
	facts := pairFacts{hasLog: hasLog, token: tokenMatches, owner: ownerHere}
	if isSeparate {
		facts, err = p.observe(fs, hasLog)
	}
	if err != nil {
		return p, fmt.Errorf("failed to determine the owner of the Raft log in %s: %w",
			p.logPath, err)
	}
	p.Pairing = facts.decide()
	return p, nil
}

// observe gathers the facts about a separate log.
func (p *Pair) observe(fs vfs.FS, hasLog bool) (f pairFacts, err error) {
	id := p.Identity
	p.owner, err = readOwner(fs, p.logPath)
	f = pairFacts{hasLog: hasLog, token: id.compareToken(p.owner.Token)}
	if errors.Is(err, errCorruptOwner) {
		f.token = tokenDiffers
	} else if err != nil {
		return f, err
	}
	// Without a disk ID, no member has run with this identity. A salvage may have reconstructed it.
	lacksOwnersToken := f.token == tokenMissing && p.owner.Token != "" && id.Disk != ""
	if lacksOwnersToken {
		fits, err := p.fitsWithoutToken(fs)
		if err != nil {
			return f, err
		}
		if !fits {
			f.token = tokenDiffers
		}
	}
	if f.token == tokenDiffers && p.owner.succeeds(id) {
		f.token = tokenFormer
	}
	f.owner, err = p.owner.locate(fs, p.path, p.logPath)
	if err != nil || !hasLog || f.token == tokenMatches || id.Member == 0 {
		return f, err
	}
	err = raftlog.Inspect(fs, p.logPath, func(r raftlog.Record) error {
		p.logMember = r.Identity
		f.otherMember = r.Identity != raftlog.Identity{Cluster: id.Cluster, Member: id.Member}
		return io.EOF
	})
	if diskerr.IsTemporary(err) {
		return f, err
	}
	return f, nil // whatever opens a corrupt log reports that
}

// CheckRead returns an error if the log's entries do not continue this directory's database. A
// missing log is left to the code that opens it.
func (p Pair) CheckRead() error {
	if p.Pairing == Shared {
		return nil
	}
	return p.checkPairing()
}

// CheckWrite is like CheckRead, but also rejects a log that a copy shares, or may share, with its
// original.
func (p Pair) CheckWrite() error { return cmp.Or(p.checkPairing(), p.CheckOneLog()) }

// CheckOneLog returns an error if two logs fit the directory. One is then the log of its original,
// or is outdated, and a change to either could lose writes.
func (p Pair) CheckOneLog() error {
	if p.secondLog == "" {
		return nil
	}
	return fmt.Errorf("data directory %s: %w (%s and %s): if the directory is a copy, use it on "+
		"another machine, or first start the original once with this release; otherwise, move "+
		"the outdated log away", p.path, ErrTwoLogs, p.logPath, p.secondLog)
}

func (p Pair) checkPairing() error {
	const copyBoth = "To use a copy of a data directory, also copy the subdirectory log of its " +
		"--wal-dir into it, and omit --wal-dir"
	switch p.Pairing {
	case Shared:
		return fmt.Errorf("data directory %s: %w: %s is the log of %s, whose keys a write to it "+
			"would change. %s. To move the data directory, rename or delete %[4]s", p.path,
			ErrForeignLog, p.logPath, p.owner.DataDir, copyBoth)
	case OtherOwner:
		return fmt.Errorf("data directory %s: %w: %s was last written by %s: use that data "+
			"directory, or correct --wal-dir. %s", p.path, ErrForeignLog, p.logPath,
			p.owner.DataDir, copyBoth)
	case OtherMember:
		return fmt.Errorf("data directory %s: %w: %s is the log of member %s of cluster %x: check "+
			"--wal-dir and the disk that is mounted there. %s", p.path, ErrForeignLog, p.logPath,
			p.logMember.Member, p.logMember.Cluster, copyBoth)
	case OutOfStep:
		if !p.owner.succeeds(p.Identity) && len(p.owner.Former) > 0 {
			return fmt.Errorf("data directory %s: %w: %s is probably an older copy, which lacks "+
				"this member's last writes and votes: restore the data directory from the same "+
				"backup, or see \"kvorum member replace --help\". Only if the log is the newer of "+
				"the two, delete %s", p.path, ErrLogOutOfStep, p.logPath, p.ownerPath)
		}
		return fmt.Errorf("data directory %s: %w: a copy of the directory has used %s, or only "+
			"one of the two was restored: restore both from the same backup or, if the log is "+
			"the newer of the two, delete %s to apply its writes to this directory", p.path,
			ErrLogOutOfStep, p.logPath, p.ownerPath)
	}
	return nil
}

// LacksLogDisk reports whether a separate log is missing with all of its files, as it is while its
// disk is not mounted.
func (p Pair) LacksLogDisk(fs vfs.FS) bool {
	if p.Pairing != NoLog || p.Identity.LogDir == "" || !p.Identity.Complete {
		return false
	}
	d := locate(fs, p.path)
	interrupted, _ := d.keepInterrupted() // otherwise the log is at least not known to have moved
	if interrupted && LacksDatabase(fs, p.path) {
		return false // Keep has moved the database and the log, but not yet the identity
	}
	hasFiles, _ := d.hasFiles(p.logPath) // an unreadable disk is unavailable too
	return !hasFiles
}

// LockPair finds and locks the Raft log of d for a command that changes it; see FindPair. It
// returns id with the location of the log.
func (d *Dir) LockPair(id Identity, walDir string) (Identity, error) {
	p, err := FindPair(d.fs, d.path, id, walDir)
	if err == nil {
		err = p.CheckOneLog()
	}
	if err == nil {
		err = d.LockLogDir(p.Identity.LogDir)
	}
	if err == nil { // the owner may have started before the lock was taken
		p, err = FindPair(d.fs, d.path, p.Identity, p.Identity.LogDir)
	}
	if err != nil {
		return id, err
	}
	return p.Identity, p.CheckWrite()
}

// RenewPair gives a data directory and its separate Raft log a new token, before a member writes to
// the log. id is the result of Claim, and is kept equal to the identity file. addresses describes
// where the member runs. RenewPair does nothing if the log is inside or does not exist yet.
//
// A copy that starts at the addresses of its original succeeds that original, as when a directory
// is moved to another disk. RenewPair then returns the path of the original, which can no longer
// start. At other addresses, the original is expected to run again, so the copy is rejected.
func (d *Dir) RenewPair(id *Identity, addresses string) (original string, err error) {
	if id.LogDir == "" {
		return "", nil
	}
	p, err := examinePair(d.fs, d.path, *id, id.LogDir)
	if err != nil || p.Pairing == NoLog {
		return "", err
	}
	if p.Pairing == Ahead && p.owner.Addresses != addresses {
		p.Pairing = OutOfStep // in another container, a copy has the same path
	}
	if p.Pairing == Shared && p.owner.Addresses == addresses {
		original = p.owner.DataDir
	} else if err := p.CheckWrite(); err != nil {
		return "", err
	}
	owner := p.owner
	owner.Addresses = addresses
	if owner.Token == "" {
		owner.UnpairedBoot, err = readBoot(d.fs, p.logPath)
		if err != nil {
			return "", err
		}
	}
	return original, d.renewToken(id, owner)
}

// renewToken replaces the token in three writes. owner has the log's token. After a power loss
// between any two writes, the directory still has the token that the log has:
//
//	           IDENTITY    OWNER
//	before     old         old
//	write 1    old, new    old
//	write 2    old, new    new
//	write 3    new         new
//
// The copy of the tokens is only read if an older release has rewritten IDENTITY.
func (d *Dir) renewToken(id *Identity, owner logOwner) error {
	next := *id
	next.LogToken, next.NextLogToken = owner.Token, rand.Text()
	if err := d.Write(next); err != nil {
		return err
	}
	*id = next
	if err := d.writeTokenCopy(next.LogToken, next.NextLogToken); err != nil {
		return err
	}
	owner.replaceToken(next.NextLogToken)
	if err := d.writeOwner(owner); err != nil {
		return err
	}
	next.LogToken, next.NextLogToken = next.NextLogToken, ""
	if err := d.Write(next); err != nil {
		return err
	}
	*id = next
	return nil
}

// checkNoOtherOwner returns an error if another data directory owns the log in walDir. It serves a
// directory without an identity.
func checkNoOtherOwner(fs vfs.FS, path, walDir string) error {
	if walDir == "" {
		return nil
	}
	p, err := examinePair(fs, path, Identity{}, walDir)
	if !p.Pairing.IsForeign() {
		return err
	}
	p.Pairing = OtherOwner // without an identity, the directory is not known to be a copy
	return p.CheckWrite()
}
