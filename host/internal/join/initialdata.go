package join

import (
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// Every founder of a group begins with the data that its own state machine holds. Founders compare
// fingerprints of that data first, because the same commands would never make different data equal.

// CompareInitialData enables the comparison. The state must not have been opened.
func (j *Joiner) CompareInitialData() { j.initialData.Store(new(fingerprint(j.cfg.Snapshot))) }

// InitialData returns the fingerprint of the data with which this member would found a group, or
// "".
func (j *Joiner) InitialData() string { return *j.initialData.Load() }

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

// fingerprint returns the fingerprint of a state that has not been opened, or "" if its
// snapshots are not comparable, for example because they contain a timestamp.
func fingerprint(snapshot func(io.Writer) error) string {
	if snapshot == nil {
		return ""
	}
	var first byteCounts
	for round := range fingerprintRounds {
		var c byteCounts
		if snapshot(&c) != nil || round > 0 && c != first {
			return ""
		}
		if first = c; round > 0 && round*c.total > fingerprintBytes {
			break
		}
	}
	return fmt.Sprintf("%d bytes, %.8x", first.total, sha256.Sum256(fmt.Append(nil, first.counts)))
}

// checkInitialData returns an error if another founder begins with different data.
func (j *Joiner) checkInitialData(other probe.Result) error {
	own := j.InitialData()
	if own == "" || other.InitialData == "" || own == other.InitialData {
		return nil
	}
	return j.cfg.WithIdentity(func(id *datadir.Identity) error {
		if id.Cluster == 0 && fingerprint(j.cfg.Snapshot) != own {
			j.initialData.Store(new("")) // the snapshots change with time
			return nil
		}
		return fmt.Errorf("%q begins with different data than this member (%s, and %s): start "+
			"all founders with the same data, or bootstrap one with --raft_bootstrap and let "+
			"the others join it (if the difference is intended, set Config.SkipDivergenceCheck)",
			other.Hello.GetName(), other.InitialData, own)
	})
}
