package witness

import (
	"bytes"
	"cmp"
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
	// The test of a location runs testPairs pairs of writers at once. Then, for as long as it has
	// taken less than testBudget, testCrowd writers race in up to testRounds rounds.
	testPairs  = maxPending / 2
	testCrowd  = 8
	testRounds = 8
	testBudget = time.Second
	// setupTimeout limits Create.
	setupTimeout = 30 * time.Second
)

// Create tests that a location honors conditional writes, and creates the record of a new witness
// in it. A missing directory is created. Call it once, with an ID from replica.NewWitnessID, before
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

// testBackend checks conditional writes on scratch names. It can expose a store that ignores or
// races them, but cannot prove that a store never does.
//
// It begins with many pairs of writers. Only if the store is fast does it continue with a crowd of
// writers on one name: some stores take a second for each writer that has to wait for another.
func testBackend(ctx context.Context, b backend, prefix string) error {
	// Start with a read, so that an unreachable store costs one timeout.
	first, cancel := withTimeout(ctx)
	defer cancel()
	if _, _, err := b.get(first, prefix); err != nil && !errors.Is(err, group.ErrWitnessMissing) {
		return err
	}
	until := time.Now().Add(testBudget)
	var errs [testPairs]error
	var wait sync.WaitGroup
	for i := range errs {
		wait.Go(func() { errs[i] = testName(ctx, b, fmt.Sprint(prefix, "-", i), 2, time.Time{}) })
	}
	wait.Wait()
	if err := cmp.Or(errs[:]...); err != nil || time.Now().After(until) {
		return err
	}
	return testName(ctx, b, prefix, testCrowd, until)
}

// testName lets writers race to create a name and to replace it. It repeats the latter until the
// given time, for at most testRounds rounds in total.
func testName(ctx context.Context, b backend, name string, writers int, until time.Time) error {
	defer func() {
		ctx, cancel := withTimeout(ctx)
		defer cancel()
		_ = b.remove(ctx, name) // a leftover is harmless
	}()
	version := ""
	for round := 0; round < 2 || round < testRounds && time.Now().Before(until); round++ {
		next, err := race(ctx, b, name, version, writers)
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
func race(ctx context.Context, b backend, name, version string, writers int) (string, error) {
	writes := make([]versioned, writers)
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
	// A loser may get any error, as long as its write has no effect.
	var winners []versioned
	var failure error
	for _, w := range writes {
		if w.err == nil {
			winners = append(winners, w)
		} else if !errors.Is(w.err, group.ErrWitnessConflict) {
			failure = w.err
		}
	}
	switch {
	case len(winners) > 1:
		return "", fmt.Errorf("%w: %d of %d concurrent writes to one version succeeded",
			ErrUnsuitable, len(winners), writers)
	case len(winners) == 0 && failure != nil:
		return "", failure
	case len(winners) == 0 && writers > 1: // a store may reject all writes that overlap
		return race(ctx, b, name, version, 1)
	case len(winners) == 0:
		return "", fmt.Errorf("%w: it rejected a write to the current version", ErrUnsuitable)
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
