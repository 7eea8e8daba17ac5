package witness

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrUnsuitable is returned by Create for a store that does not honor conditional writes.
var ErrUnsuitable = errors.New("the store does not honor conditional writes")

const (
	// testWriters write concurrently in each of testRounds.
	testWriters = 8
	testRounds  = 8
	// setupTimeout limits Create.
	setupTimeout = 30 * time.Second
)

// Create tests that a location honors conditional writes, and creates the record of a new witness
// in it. A missing directory is created. Call it once, with an ID from group.NewWitnessID, before
// the witness is added to its group: a record that is created again has forgotten its votes.
func (Provider) Create(
	ctx context.Context, cluster uint64, id group.MemberID, location string,
) error {
	b, err := openBackend(location)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, setupTimeout,
		fmt.Errorf("the test of conditional writes did not finish within %v", setupTimeout))
	defer cancel()
	err = testBackend(ctx, b, "kvorum-witness-test-"+rand.Text())
	if errors.Is(err, ErrUnsuitable) {
		return fmt.Errorf("%s: %w: use an object store that implements If-Match and "+
			"If-None-Match atomically, or a shared directory", location, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", location, err)
	}
	return replica.CreateWitness(ctx, &store{
		name: recordName(cluster, id), routes: []*route{{location: location, backend: b}},
	}, id)
}

// Delete deletes the record of a witness that is not part of its group.
func (Provider) Delete(
	ctx context.Context, cluster uint64, id group.MemberID, location string,
) error {
	b, err := openBackend(location)
	if err != nil {
		return err
	}
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	return b.remove(ctx, recordName(cluster, id))
}

// testBackend checks conditional writes on a scratch name. It can expose a store that ignores or
// races them, but cannot prove that a store never does.
func testBackend(ctx context.Context, b backend, name string) error {
	defer func() {
		ctx, cancel := withTimeout(ctx)
		defer cancel()
		_ = b.remove(ctx, name) // a leftover is harmless
	}()
	// Start with a read, so that an unreachable store costs one timeout.
	first, cancel := withTimeout(ctx)
	defer cancel()
	if _, _, err := b.get(first, name); err != nil && !errors.Is(err, group.ErrWitnessMissing) {
		return err
	}
	version := ""
	for range testRounds {
		next, err := race(ctx, b, name, version)
		if err != nil {
			return err
		}
		if err := expectRejection(ctx, b, name, version, "an outdated version"); err != nil {
			return err
		}
		version = next
	}
	if err := b.remove(ctx, name); err != nil {
		return err
	}
	return expectRejection(ctx, b, name, version, "a deleted record")
}

// race lets several writers replace the same version, and returns the winner's version.
func race(ctx context.Context, b backend, name, version string) (string, error) {
	var writes [testWriters]versioned
	var wait sync.WaitGroup
	start := make(chan struct{})
	for i := range writes {
		w := &writes[i]
		w.data = []byte(rand.Text())
		wait.Go(func() {
			<-start
			w.version, w.err = b.swap(ctx, name, version, w.data)
		})
	}
	close(start)
	wait.Wait()
	var winners []versioned
	for _, w := range writes {
		if w.err == nil {
			winners = append(winners, w)
		} else if !errors.Is(w.err, group.ErrWitnessConflict) {
			return "", w.err
		}
	}
	if len(winners) == 0 { // a store may reject all writes that overlap, but not a single one
		w := writes[0]
		w.version, w.err = b.swap(ctx, name, version, w.data)
		if errors.Is(w.err, group.ErrWitnessConflict) {
			return "", fmt.Errorf("%w: it rejected a write to the current version", ErrUnsuitable)
		}
		if w.err != nil {
			return "", w.err
		}
		winners = append(winners, w)
	}
	if len(winners) > 1 {
		return "", fmt.Errorf("%w: %d of %d concurrent writes to one version succeeded",
			ErrUnsuitable, len(winners), testWriters)
	}
	data, current, err := b.get(ctx, name)
	if err != nil && !errors.Is(err, group.ErrWitnessMissing) {
		return "", err
	}
	if !bytes.Equal(data, winners[0].data) || current != winners[0].version {
		return "", fmt.Errorf("%w: a read did not return the last successful write", ErrUnsuitable)
	}
	return current, nil
}

func expectRejection(ctx context.Context, b backend, name, version, target string) error {
	_, err := b.swap(ctx, name, version, []byte(rand.Text()))
	switch {
	case err == nil:
		return fmt.Errorf("%w: it accepted a write to %s", ErrUnsuitable, target)
	case isRejected(err):
		return nil
	}
	return err
}
