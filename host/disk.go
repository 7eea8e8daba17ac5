package host

import (
	"bytes"
	"errors"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/storage"
)

// OnDisk returns a State that is stored on disk as key-value pairs. apply executes one command and
// must follow the rules of StateMachine.Apply. If it returns an error, its writes are discarded.
// The host takes care of durability, snapshots, the applied index and crash recovery.
func OnDisk(apply func(b *Batch, command []byte) (result []byte, err error)) *Disk {
	return &Disk{apply: apply}
}

// Disk is an on-disk key-value State, created by OnDisk.
type Disk struct {
	// Query handles hostclient's Query calls. It is optional, and must be set before the member is
	// opened.
	Query func(r *Reader, query []byte) ([]byte, error)
	// MaxVersion is the highest application version that the apply function implements; see
	// Versioned. It must be set before the member is opened.
	MaxVersion uint64

	apply  func(*Batch, []byte) ([]byte, error)
	memory memoryLimits // set by Open
	fatal  func(error)  // set by a restore test
	inUse
	ancestry
	// m is set once the state is open.
	m atomic.Pointer[storage.Disk]
}

// View calls read with a consistent snapshot of the state, which remains valid until read returns.
// The snapshot is as recent as that of Member.ReadStale, so the apply function should not call
// View. For a linearizable one, use Member.ReadKeys. View returns the error from read, joined with
// any disk error.
func (d *Disk) View(read func(*Reader) error) error {
	m := d.m.Load()
	if m == nil {
		return errors.New("the state machine is not open: its member has no group yet")
	}
	return m.ReadKeys(func(r *storage.Reader) error { return read(&Reader{r}) })
}

// Forget deletes the data that Recall or Retrace restored into d. Call it if the data was only
// inspected. It waits for running View calls, and fails while a member is using d.
func (d *Disk) Forget() error {
	if d.take() != nil {
		return errors.New("host: the state is in use by a member or by Recall")
	}
	defer d.free()
	if d.recalled != nil {
		d.m.Store(nil)
	}
	return d.discard()
}

func (d *Disk) maxVersion() uint64 { return d.MaxVersion }

func (d *Disk) claim() error {
	if d.apply == nil {
		return errors.New("OnDisk(nil): an apply function is required")
	}
	return d.take()
}

func (d *Disk) open(o storage.Options) (storage.Machine, error) {
	o.Host.MaxVersion = d.MaxVersion
	m, err := storage.OpenDisk(o, storage.DiskOptions{
		CacheBytes: d.memory.cacheBytes, MemTableBytes: d.memory.memTableBytes, Fatal: d.fatal,
		Apply: func(b *storage.Batch, command []byte) ([]byte, error) {
			result, err := d.apply(&Batch{Reader{&b.Reader}, b}, command)
			return result, storable(err)
		},
	})
	if err != nil {
		return nil, err
	}
	d.m.Store(m)
	return m, nil
}

func (d *Disk) query(q []byte) (answer []byte, err error) {
	if d.Query == nil {
		return nil, errNoQueries
	}
	err = d.View(func(r *Reader) (err error) {
		answer, err = d.Query(r, q)
		return err
	})
	return bytes.Clone(answer), err
}
