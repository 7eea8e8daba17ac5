package host

import (
	"crypto/sha256"
	"fmt"
)

// Every founder of a group begins with the data that its own state machine holds. Founders compare
// fingerprints of that data first, because the same commands would never make different data equal.

// initialDataKey is the key of the fingerprint in the response header of Hello.
const initialDataKey = "kvorum-initial-data"

// A fingerprint is computed up to fingerprintRounds times, and at least twice, until that has taken
// fingerprintBytes of snapshots.
const (
	fingerprintRounds = 32
	fingerprintBytes  = 16 << 20
)

// byteCounts is an io.Writer that counts each byte value. The counts of a snapshot do not depend on
// the order in which an encoder visits the entries of a map.
type byteCounts struct {
	counts [256]uint64
	total  int
}

func (c *byteCounts) Write(b []byte) (int, error) {
	for _, value := range b {
		c.counts[value]++
	}
	c.total += len(b)
	return len(b), nil
}

// initialDataFingerprint returns the fingerprint of a state that has not been opened, or "" if its
// snapshots are not comparable, for example because they contain a timestamp.
func initialDataFingerprint(s State) string {
	m, ok := s.(*inMemory)
	if !ok {
		return "" // it starts empty
	}
	var first byteCounts
	for round := range fingerprintRounds {
		var c byteCounts
		if m.app.Snapshot(&c) != nil || round > 0 && c != first {
			return ""
		}
		if first = c; round > 0 && round*c.total > fingerprintBytes {
			break
		}
	}
	return fmt.Sprintf("%d bytes, %.8x", first.total, sha256.Sum256(fmt.Append(nil, first.counts)))
}

// checkInitialData returns an error if another founder begins with different data.
func (m *Member) checkInitialData(other probeResult) error {
	own := *m.initialData.Load()
	if own == "" || other.initialData == "" || own == other.initialData {
		return nil
	}
	m.mu.Lock() // keeps the state from being opened
	defer m.mu.Unlock()
	if m.identity.Cluster == 0 && initialDataFingerprint(m.cfg.State) != own {
		m.initialData.Store(new("")) // the snapshots change with time, for example every second
		return nil
	}
	return fmt.Errorf("%q begins with different data than this member (%s, and %s): start all "+
		"founders with the same data, or bootstrap one with --raft_bootstrap and let the others "+
		"join it (if the difference is intended, set Config.SkipDivergenceCheck)",
		other.hello.GetName(), other.initialData, own)
}
