package store

import (
	"errors"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Errors for rejected requests. They are returned in a Result, by a read, by a check of the
// membership, or by package command before the request is proposed. Each comment names the
// equivalent in etcd's api/v3/v3rpc/rpctypes.
var (
	// ErrGRPCEmptyKey
	ErrEmptyKey = command.ErrEmptyKey
	// ErrGRPCKeyNotFound: ignore_value or ignore_lease is set, and the key does not exist
	ErrKeyNotFound = errors.New("key not found")
	// ErrGRPCValueProvided: a value is given together with ignore_value
	ErrValueProvided = command.ErrValueProvided
	// ErrGRPCLeaseProvided: a lease is given together with ignore_lease
	ErrLeaseProvided = command.ErrLeaseProvided
	// ErrGRPCDuplicateKey
	ErrDuplicateKey = command.ErrDuplicateKey
	// ErrGRPCInvalidSortOption
	ErrInvalidSortOption = command.ErrInvalidSortOption
	// ErrGRPCLeaseNotFound
	ErrLeaseNotFound = lease.ErrNotFound
	// ErrGRPCLeaseExist
	ErrLeaseExists = lease.ErrExists
	// ErrGRPCLeaseTTLTooLarge
	ErrLeaseTTLTooLarge = lease.ErrTTLTooLarge
	// ErrGRPCLeaderChanged
	ErrLeaderChanged = errors.New("leader changed after the command was issued")
	// ErrGRPCMemberNotFound
	ErrMemberNotFound = errors.New("member not found")
	// ErrGRPCMemberExist
	ErrMemberExists = errors.New("member already exists")
	// ErrGRPCMemberNotFound: member IDs are never reused
	ErrMemberRemoved = errors.New("member has been permanently removed")
	// No equivalent: etcd cannot replace a member in one step
	ErrMemberReplaced = errors.New("member is already being replaced by another member")
	// No equivalent: a known member ID came back with a different data directory
	ErrMemberWiped = errors.New("member has lost its data directory")
	// ErrGRPCMemberNotLearner
	ErrMemberNotLearner = errors.New("member is not a learner")
	// ErrGRPCPeerURLExist
	ErrPeerURLExists = errors.New("peer URL is already used by another member")
	// ErrGRPCTooManyLearners
	ErrTooManyLearners = errors.New("too many learners")
	// ErrGRPCNoSpace: a NOSPACE alarm is active
	ErrNoSpace = errors.New("database space exceeded")
	// ErrGRPCCorrupt: a CORRUPT alarm is active
	ErrCorrupt = errors.New("a member's database is corrupt")
	// No equivalent: etcd does not limit the number of alarms
	ErrTooManyAlarms = errors.New("too many active alarms")
	// No equivalent: etcd panics
	ErrUnknownAction = errors.New("unknown alarm action")
	// No equivalent: etcd does not limit the nesting depth
	ErrTooDeep = command.ErrTooDeep
	// ErrGRPCTooManyOps
	ErrTooManyOps = command.ErrTooManyOps
	// No equivalent: a newer release has proposed the command
	ErrUnknownCommand = errors.New("command is not supported by this version")
	// No equivalent: the request is malformed or exceeds a size limit
	ErrInvalidRequest = command.ErrInvalidRequest
	// ErrGRPCCompacted
	ErrCompacted = mvcc.ErrCompacted
	// ErrGRPCFutureRev
	ErrFutureRev = mvcc.ErrFutureRev
)

// ErrClosed is returned by reads after Close.
var ErrClosed = errors.New("database is closed: the member has stopped")

// Errors for a database that cannot be used. Open wraps them with the file name and, where
// possible, a remedy.
var (
	// ErrNewerFormat means that a newer Kvorum version wrote the database.
	ErrNewerFormat = errors.New("database was written by a newer version")
	// ErrDamaged means that the database is corrupt on disk, or cannot be read.
	ErrDamaged = errors.New("database is corrupt")
)

// oneLine wraps a Pebble error and collapses its message to a single line.
type oneLine struct{ error }

func (e oneLine) Error() string { return strings.Join(strings.Fields(e.error.Error()), " ") }
func (e oneLine) Unwrap() error { return e.error }
