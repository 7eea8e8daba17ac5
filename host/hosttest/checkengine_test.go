package hosttest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/kvorum/kvorum/host"
)

// boltLog appends its commands to one value in bbolt. Without a fault, it follows the guide.
type boltLog struct {
	fault string
	db    *bbolt.DB
	tx    *bbolt.Tx // nil between transactions
	// With "exclusive", queries wait for the end of the transaction, which is slow but correct.
	exclusive sync.Mutex
}

var bucketName, logKey = []byte("all"), []byte("log")

func (e *boltLog) Open(dir string) (metadata map[string][]byte, err error) {
	options := &bbolt.Options{NoSync: true, NoGrowSync: true, InitialMmapSize: 16 << 20}
	if e.fault == "small map" {
		options.InitialMmapSize = 0
	}
	if e.db, err = bbolt.Open(filepath.Join(dir, "db"), 0o600, options); err != nil {
		return nil, err
	}
	metadata = make(map[string][]byte)
	err = e.bucket().ForEach(func(key, value []byte) error {
		metadata[string(key)] = bytes.Clone(value)
		return nil
	})
	delete(metadata, string(logKey))
	return metadata, errors.Join(err, e.Commit(nil))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (e *boltLog) bucket() *bbolt.Bucket {
	if e.tx == nil {
		e.exclusive.Lock()
		e.tx = must(e.db.Begin(true))
	}
	return must(e.tx.CreateBucketIfNotExists(bucketName))
}

func (e *boltLog) end(how func(*bbolt.Tx) error) error {
	tx := e.tx
	if e.tx = nil; tx == nil {
		return nil
	}
	defer e.exclusive.Unlock()
	return how(tx)
}

// log returns the value as of the last commit, or of the open transaction.
func (e *boltLog) log(committed bool) []byte {
	if !committed && e.tx != nil {
		return bytes.Clone(e.bucket().Get(logKey))
	}
	tx := must(e.db.Begin(false))
	defer tx.Rollback()
	return bytes.Clone(tx.Bucket(bucketName).Get(logKey))
}

func (e *boltLog) Apply(_ host.CommandInfo, command []byte) (_ []byte, err error) {
	if string(command) == "bad" {
		if err = errors.New("rejected"); e.fault == "undoes all" {
			_ = e.end((*bbolt.Tx).Rollback)
		}
		if e.fault != "undoes nothing" {
			return nil, err
		}
	}
	err = errors.Join(err, e.bucket().Put(logKey, append(e.log(e.fault == "stale"), command...)))
	if e.fault == "eager" {
		err = e.Commit(nil)
	}
	return nil, err
}

func (e *boltLog) Commit(metadata map[string][]byte) (err error) {
	for key, value := range metadata {
		if e.fault == "text keys" {
			key = strings.ToValidUTF8(key, "?")
		}
		if value == nil && e.fault != "keeps keys" {
			err = errors.Join(err, e.bucket().Delete([]byte(key)))
		} else {
			err = errors.Join(err, e.bucket().Put([]byte(key), value))
		}
	}
	return errors.Join(err, e.end((*bbolt.Tx).Commit))
}

func (e *boltLog) Query([]byte) ([]byte, error) {
	if e.fault == "exclusive" {
		e.exclusive.Lock()
		defer e.exclusive.Unlock()
	}
	return e.log(e.fault != "dirty"), nil
}

func (e *boltLog) StateHash(uint64) uint64 {
	return uint64(crc32.ChecksumIEEE(e.log(e.fault == "old hash")))
}

func (e *boltLog) Snapshot() (io.ReadCloser, error) {
	begin := sync.OnceValue(func() *bbolt.Tx { return must(e.db.Begin(false)) })
	if e.fault != "late" {
		begin()
	}
	r, w := io.Pipe()
	go func() {
		_, _ = w.Write(nil) // waits for the first Read
		_, err := begin().WriteTo(w)
		w.CloseWithError(errors.Join(err, begin().Rollback()))
	}()
	return r, nil
}

func (e *boltLog) Restore(dir string, r io.Reader) error {
	b, err := io.ReadAll(r)
	if e.fault == "clears" {
		err = errors.Join(err, e.bucket().Delete(logKey), e.Commit(nil))
	}
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "db"), b, 0o600))
}

func (e *boltLog) Sync() error  { return nil }
func (e *boltLog) Close() error { return errors.Join(e.end((*bbolt.Tx).Rollback), e.db.Close()) }

func TestCheckEngine(t *testing.T) {
	for fault, want := range map[string]string{
		"none":           "<nil>",
		"exclusive":      "<nil>",
		"eager":          "recover from a crash",
		"undoes all":     "after each command: in batches of 2",
		"undoes nothing": "the rejected command changed the state",
		"stale":          `in batches of 2: at Commands[3] ("z")`,
		"dirty":          "a query sees the open transaction",
		"old hash":       "StateHash changes with Commit",
		"text keys":      "keys and values are binary",
		"keeps keys":     "must delete a key",
		"late":           "must capture the state before it returns",
		"clears":         "changed the open database",
		"small map":      "InitialMmapSize",
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			patience := blockedAfter
			if fault == "small map" {
				patience = 200 * time.Millisecond
			}
			err := check(t, Workload{
				NewState: func() host.State { return host.OnEngine(&boltLog{fault: fault}) },
				Commands: bytes.Fields([]byte("bad x y z")), Queries: [][]byte{nil},
				NonBlockingSnapshots: true,
			}, 2, patience)
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

// TestCheckAcceptsDefaultBoltOptions uses an engine that follows the guide of release 0.3.0.
func TestCheckAcceptsDefaultBoltOptions(t *testing.T) {
	err := check(t, Workload{
		NewState: func() host.State { return host.OnEngine(&boltLog{fault: "small map"}) },
		Commands: bytes.Fields([]byte("bad x y z")), Queries: [][]byte{nil},
	}, 2, 50*time.Millisecond)
	if err != nil {
		t.Error(err)
	}
}
