package hosttest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/internal/offline"
)

const (
	// queryWait is how long a commit is delayed for a query. An engine may make the query wait for
	// the commit instead, so exceeding it is no failure.
	queryWait = 250 * time.Millisecond
	// The metadata of growth adds 1 MiB to a database, as the results of 256 calls can.
	growthRecords, growthRecordBytes = 256, 4 << 10
)

// checkEngine checks the rules of a host.Engine that concern the inside of a transaction.
func (c *checker) checkEngine() error {
	if _, ok := c.application.(host.Engine); !ok {
		return nil
	}
	e, dir := offline.Application(c.NewState()).(host.Engine), c.t.TempDir()
	added, deleted := growth()
	for _, session := range []func(stored map[string][]byte) error{
		func(map[string][]byte) error {
			if err := c.checkIsolation(e); err != nil {
				return err
			}
			return c.commitBesideSnapshot(e, maps.Clone(added))
		},
		func(stored map[string][]byte) error {
			return errors.Join(compareMetadata(added, stored), e.Commit(maps.Clone(deleted)))
		},
		func(stored map[string][]byte) error { return compareMetadata(deleted, stored) },
	} {
		stored, err := e.Open(dir)
		if err != nil {
			return err
		}
		if err := errors.Join(session(stored), e.Sync(), e.Close()); err != nil {
			return err
		}
	}
	return nil
}

// growth returns the arguments of Commit that add records with binary keys, and delete them again.
func growth() (added, deleted map[string][]byte) {
	added, deleted = make(map[string][]byte), make(map[string][]byte)
	for i := range growthRecords {
		key := string([]byte{'h', 'r', 0, byte(i)})
		added[key], deleted[key] = bytes.Repeat([]byte{byte(i)}, growthRecordBytes), nil
	}
	return added, deleted
}

func compareMetadata(committed, stored map[string][]byte) error {
	for _, key := range slices.Sorted(maps.Keys(committed)) {
		switch got, exists := stored[key]; {
		case committed[key] == nil && exists:
			return fmt.Errorf("the metadata key %q still exists: Commit must delete a key whose "+
				"value is nil", key)
		case !bytes.Equal(got, committed[key]):
			return fmt.Errorf("the metadata key %q is missing or changed after Open: keys and "+
				"values are binary", key)
		}
	}
	return nil
}

func (c *checker) commitBesideSnapshot(e host.Engine, metadata map[string][]byte) error {
	stream, err := e.Snapshot()
	if err != nil {
		return err
	}
	release := sync.OnceValue(func() error {
		_, err := io.Copy(io.Discard, stream)
		return errors.Join(err, stream.Close())
	})
	return errors.Join(c.besideSnapshots(func() error { return e.Commit(metadata) }, release),
		release())
}

// checkIsolation observes the engine between each Apply and its Commit.
func (c *checker) checkIsolation(e host.Engine) error {
	info := host.CommandInfo{Version: c.from}
	if err := e.Commit(map[string][]byte{}); err != nil { // as in a new member
		return err
	}
	for n, s := range c.steps {
		info.Version = max(info.Version, s.Upgrade)
		if s.Timer || s.Upgrade != 0 {
			continue
		}
		info.Index, info.Time = host.Index(firstIndex+n), s.Time
		if err := c.checkTransaction(e, info, s.Data); err != nil {
			return c.errorAt(n, err)
		}
	}
	return nil
}

func (c *checker) checkTransaction(e host.Engine, info host.CommandInfo, command []byte) error {
	before := c.query(e)
	_, _ = e.Apply(info, bytes.Clone(command)) // other checks compare the results
	hash := stateHash(e, info.Version)

	responses, during := make(chan string, 1), before
	var reader sync.WaitGroup
	reader.Go(func() { responses <- c.query(e) })
	select {
	case during = <-responses:
	case <-time.After(queryWait):
	}
	if err := e.Commit(map[string][]byte{}); err != nil {
		return err
	}
	reader.Wait()
	switch {
	case during != before:
		return fmt.Errorf("a query sees the open transaction, but must see only committed ones:%s",
			contrast("committed", before, "seen", during))
	case hash != stateHash(e, info.Version):
		return errors.New("StateHash changes with Commit, but must include the open transaction, " +
			"because members commit at different points")
	}
	return nil
}

func (c *checker) query(e host.Engine) string {
	var responses []string
	for _, q := range c.Queries {
		response, err := e.(host.Querier).Query(q) // the first run has checked the type
		if err != nil {
			response = []byte("an error")
		}
		responses = append(responses, fmt.Sprintf("query %q returns %q", q, response))
	}
	return strings.Join(responses, ", ")
}

func stateHash(e host.Engine, version uint64) uint64 {
	if h, ok := e.(host.StateHasher); ok {
		return h.StateHash(version)
	}
	return 0
}
