package datadir

// This file decides whether a separate Raft log belongs to a data directory. It does no I/O.
//
// The identity records only the log's path. A copy of the data directory has the same path, and
// another machine may have its own log there. Both sides therefore hold a random token, which
// changes at every start: after the original or a copy has run, the other no longer matches. Until
// then, the log's record of its owner's path tells a copy from a directory that was moved.

// Pairing is the relation between a data directory and a Raft log.
type Pairing string

// The values of Pairing.
const (
	// Paired is a log that this directory, at this path, has written last.
	Paired Pairing = "paired"
	// Moved is a log with this directory's token, whose owner is no longer at its former path.
	Moved Pairing = "moved"
	// Ahead is a log that this directory wrote at an earlier start, and that has since been
	// continued at the same path, as when only the data directory is restored from a backup.
	Ahead Pairing = "ahead"
	// Unrecorded is a log of this member where either side lacks a token, as in older releases.
	Unrecorded Pairing = "unrecorded"
	// Shared is a log that fits this directory, but whose owner still exists at another path.
	Shared Pairing = "shared"
	// OtherOwner is the log of another existing directory, and does not fit this one.
	OtherOwner Pairing = "other owner"
	// OtherMember is a log with another member's ID.
	OtherMember Pairing = "other member"
	// OutOfStep is a log of this member that is older than this directory, or that a copy has used.
	OutOfStep Pairing = "out of step"
	// NoLog is a location without a log.
	NoLog Pairing = "no log"
)

// isOwn reports whether the directory may write to the log.
func (p Pairing) isOwn() bool {
	return p == Paired || p == Moved || p == Ahead || p == Unrecorded
}

// IsForeign reports whether the log has to stay in place if the directory is given up.
func (p Pairing) IsForeign() bool { return p == Shared || p == OtherOwner || p == OtherMember }

// tokenMatch is the result of comparing the tokens of a data directory and a log.
type tokenMatch int

const (
	tokenMissing tokenMatch = iota // on either side
	tokenMatches
	tokenDiffers
	tokenFormer // the directory has a token that the log had before its current one
)

func (id Identity) compareToken(token string) tokenMatch {
	switch token {
	case "":
		return tokenMissing
	case id.LogToken, id.NextLogToken:
		return tokenMatches
	}
	if id.LogToken == "" && id.NextLogToken == "" {
		return tokenMissing
	}
	return tokenDiffers
}

// pairFacts is what can be observed about a data directory and the location of a log.
type pairFacts struct {
	hasLog bool
	// otherMember is set if the log is known to have other IDs than the directory.
	otherMember bool
	token       tokenMatch
	owner       ownerLocation
}

func (f pairFacts) decide() Pairing {
	fits := f.hasLog && !f.otherMember && f.token != tokenDiffers && f.token != tokenFormer
	switch {
	case f.owner == ownerElsewhere && fits:
		// This is a copy. The original would apply whatever the copy writes.
		return Shared
	case f.owner == ownerElsewhere:
		// That holds even without segments, because the owner may be about to create them.
		return OtherOwner
	case !f.hasLog:
		return NoLog
	case f.otherMember:
		// Machines usually have their logs at the same path.
		return OtherMember
	case f.token == tokenFormer && f.owner == ownerHere:
		// The log has every later write and vote, so the database catches up as after a crash.
		return Ahead
	case f.token == tokenDiffers, f.token == tokenFormer:
		// The log has the writes of a copy, or was restored from a backup and lacks the member's.
		return OutOfStep
	case f.token == tokenMissing:
		// An older release drops the token whenever it writes the identity, as after a rollback.
		// If the log has a token, Pair.fitsWithoutToken has accepted it.
		return Unrecorded
	case f.owner == ownerHere:
		return Paired
	}
	return Moved
}

// placement is what a start does if --wal-dir differs from the recorded location of the log.
type placement string

const (
	moveToWanted   placement = "move the log to the wanted location"
	useWanted      placement = "use the log in the wanted location"
	createInWanted placement = "create the log in the wanted location"
	rejectWanted   placement = "the log in the wanted location is not this directory's"
	rejectRecorded placement = "the log in the recorded location is not this directory's"
	rejectFlag     placement = "the log is not in the wanted location"
)

// placeLog decides between the recorded and the wanted location of the log.
func placeLog(id Identity, recorded, wanted Pairing) placement {
	switch {
	case recorded.isOwn() && id.isFreshRestore():
		// The restore was not given --wal-dir, or was interrupted while it moved the log.
		return moveToWanted
	case recorded.isOwn():
		// A second log in the wanted location may be an outdated copy.
		return rejectFlag
	case wanted.isOwn():
		// The log was moved, or was copied together with the directory.
		return useWanted
	case wanted != NoLog:
		return rejectWanted
	case recorded != NoLog:
		return rejectRecorded
	case !id.Complete:
		// The member has never sent a message, so it has no log to lose.
		return createInWanted
	}
	return rejectFlag
}

// isFreshRestore reports whether a restore has created the directory with the log inside, and no
// member has started on it.
func (id Identity) isFreshRestore() bool {
	return id.Complete && id.Disk == "" && id.LogDir == "" && id.Etcd == Etcd{}
}
