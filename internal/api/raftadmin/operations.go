package raftadmin

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync"
	"time"
)

// Operation limits.
const (
	// maxOperations limits the operations that are running or have not been forgotten.
	maxOperations = 1024
	// tokenTTL is how long the result of a completed operation stays available.
	tokenTTL = 10 * time.Minute
	// maxOperationTime limits an operation whose caller set no deadline or a later one.
	maxOperationTime = 10 * time.Minute
	// tokenBytes is the number of random bytes in a token.
	tokenBytes = 20
)

var (
	errTooMany  = errors.New("too many operations")
	errStopping = errors.New("member has stopped")
)

// operation is a running or completed asynchronous operation.
type operation struct {
	done   chan struct{} // closed on completion
	result result        // written before done is closed
	ended  time.Time     // guarded by operations.mu; zero while it runs
	// forgotten is closed when the token is dropped.
	forgotten chan struct{}
}

// result is the outcome of an operation.
type result struct {
	index uint64 // Raft log index; 0 if the operation has none
	err   error
}

// operations tracks all operations that are running or have not been forgotten. It is safe for
// concurrent use.
type operations struct {
	mu      sync.Mutex
	byToken map[string]*operation
	closed  bool
	running sync.WaitGroup
	ctx     context.Context // canceled by close
	end     context.CancelFunc
}

func newOperations() *operations {
	o := &operations{byToken: make(map[string]*operation)}
	o.ctx, o.end = context.WithCancel(context.Background())
	return o
}

// begin starts run in the background and returns the token for its result. run inherits the values
// and the deadline of ctx, but not its cancellation.
func (o *operations) begin(
	ctx context.Context, run func(context.Context) (uint64, error),
) (string, *operation, error) {
	var random [tokenBytes]byte
	_, _ = rand.Read(random[:]) // never fails
	token := hex.EncodeToString(random[:])
	op := &operation{done: make(chan struct{}), forgotten: make(chan struct{})}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expireLocked(time.Now())
	switch {
	case o.closed:
		return "", nil, errStopping
	case len(o.byToken) >= maxOperations:
		return "", nil, errTooMany
	}
	o.byToken[token] = op
	o.running.Go(func() { o.runOperation(ctx, op, run) })
	return token, op, nil
}

func (o *operations) runOperation(
	caller context.Context, op *operation, run func(context.Context) (uint64, error),
) {
	deadline := time.Now().Add(maxOperationTime)
	if d, ok := caller.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(caller), deadline)
	defer cancel()
	defer context.AfterFunc(o.ctx, cancel)()
	index, err := run(ctx)
	if err != nil && o.ctx.Err() != nil {
		err = errStopping
	}
	op.result = result{index, err}
	o.mu.Lock()
	op.ended = time.Now()
	o.mu.Unlock()
	close(op.done)
}

// get returns the operation for a token, or nil.
func (o *operations) get(token string) *operation {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expireLocked(time.Now())
	return o.byToken[token]
}

// forget drops a token. It does not cancel the operation.
func (o *operations) forget(token string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropLocked(token)
}

func (o *operations) dropLocked(token string) {
	if op, ok := o.byToken[token]; ok {
		delete(o.byToken, token)
		close(op.forgotten)
	}
}

func (o *operations) expireLocked(now time.Time) {
	for token, op := range o.byToken {
		if !op.ended.IsZero() && now.Sub(op.ended) >= tokenTTL {
			o.dropLocked(token)
		}
	}
}

// close cancels all operations and waits for them to return.
func (o *operations) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.end()
	o.running.Wait()
}
