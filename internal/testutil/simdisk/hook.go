package simdisk

import (
	"errors"
	"strings"
	"syscall"
)

// OpKind is a kind of file operation.
type OpKind uint8

// The kinds of operation that a hook sees.
const (
	OpCreate OpKind = iota
	OpOpen
	OpRead
	OpWrite
	OpSync
	OpSyncDir
	OpLink
	OpRename
	OpRemove
	OpMkdir
	OpList
	OpStat
)

var opNames = [...]string{
	"create", "open", "read", "write", "sync", "syncdir", "link", "rename", "remove", "mkdir",
	"list", "stat",
}

// String returns the name of the kind.
func (k OpKind) String() string { return opNames[k] }

// Changes reports whether the kind modifies the disk or its durable state.
func (k OpKind) Changes() bool { return k != OpOpen && k != OpRead && k != OpList && k != OpStat }

// Op is an operation that is about to be performed. For a rename or a link, Path is the new name.
type Op struct {
	Kind OpKind
	Path string
}

// Hook decides the outcome of an operation: nil performs it, ErrLie reports success without
// performing it, and any other error fails it. It may be called concurrently.
type Hook func(Op) error

var (
	// ErrLie is returned by a Hook to report success without performing the operation. It has no
	// effect on read-only operations.
	ErrLie = errors.New("lie")
	// ErrInput is the I/O error of an injected fault.
	ErrInput error = syscall.EIO
)

// FailSyncs returns a hook that fails the next n syncs of files whose path contains part.
func FailSyncs(part string, n int) Hook {
	return func(op Op) error {
		if op.Kind != OpSync || n == 0 || !strings.Contains(op.Path, part) {
			return nil
		}
		n--
		return ErrInput
	}
}

// LieAboutSyncs returns a hook that silently skips all syncs of paths that contain part.
func LieAboutSyncs(part string) Hook {
	return func(op Op) error {
		if (op.Kind == OpSync || op.Kind == OpSyncDir) && strings.Contains(op.Path, part) {
			return ErrLie
		}
		return nil
	}
}
