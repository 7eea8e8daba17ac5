package runner

import (
	"context"
	"errors"
	"io"
)

// Lab starts the temporary cluster of "kvorum-lab hammer". Its implementation is in the module lab,
// which keeps the injection of network and disk faults out of the product.
type Lab interface {
	// Faults lists the kinds of faults that --faults may select.
	Faults() []FaultKind
	// Start starts a cluster for the plan, and waits until it is ready. The seed determines the
	// cluster's own random choices.
	Start(ctx context.Context, seed uint64, plan Plan, errOut io.Writer) (LabCluster, error)
}

// LabCluster is a running temporary cluster. Its methods are not called concurrently, and
// Members never fails.
type LabCluster interface {
	FaultTarget
	// String returns the members' executable and flags.
	String() string
	// Ended describes the members that have exited unexpectedly, or returns nil.
	Ended() error
	// Stop stops the members, and removes their data and logs unless keep is set.
	Stop(keep bool, errOut io.Writer) error
}

// Errors that LabCluster.Act wraps if members do not become ready after a restart, although their
// network and disk are healthy again.
var (
	ErrExited   = errors.New("exited again after the restart")
	ErrNotReady = errors.New("restarted but not ready")
	// ErrLabFull means that the lab ran out of disk space, which is not the members' fault.
	ErrLabFull = errors.New("a lab disk is full")
)
