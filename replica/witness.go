package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Aliases for the witness types of other packages.
type (
	// WitnessStore holds the record of one witness.
	WitnessStore = group.WitnessStore
	// WitnessHealth is the state of a witness, as observed by one member.
	WitnessHealth = core.WitnessHealth
	// WitnessStatus is a core.WitnessStatus with LastContact, the time at which the witness's store
	// last served a call.
	WitnessStatus = driver.WitnessStatus
)

// The states of a witness.
const (
	WitnessUnknown     = core.WitnessUnknown
	WitnessHealthy     = core.WitnessHealthy
	WitnessUnreachable = core.WitnessUnreachable
	WitnessMissing     = core.WitnessMissing
	WitnessInvalid     = core.WitnessInvalid
	WitnessUnwritable  = core.WitnessUnwritable
)

// NewWitnessID returns a random ID for a new witness.
func NewWitnessID() MemberID { return group.WitnessID(rand.Uint32()) }

// CreateWitness creates the record of a new witness, whose id comes from NewWitnessID. Then
// add the witness with Reconfiguration.AddWitness.
//
// It must never be called for a witness that is or was in a configuration. A recreated record has
// forgotten its votes, and could elect a member that has missed acknowledged writes.
func CreateWitness(ctx context.Context, store WitnessStore, id MemberID) error {
	if !id.IsWitness() {
		return fmt.Errorf("%w: %s is not a witness ID", ErrBadChange, id)
	}
	record := group.WitnessRecord{Witness: id, Sequence: 1}
	if err := store.Swap(ctx, "", record.Encode()); err != nil {
		return fmt.Errorf("failed to create the record of witness %s: %w", id, err)
	}
	return nil
}

// Witness returns the status of the group's witness, or false if there is none. It takes no locks.
func (m *Member) Witness() (WitnessStatus, bool) { return m.driver.Witness() }

// BeginShutdown announces that Close will follow. Call it before the leadership transfer of a
// graceful shutdown. The member keeps serving, but no longer turns to the witness for a peer that
// stops at the same time. That peer could otherwise not restart without this member.
func (m *Member) BeginShutdown() { m.driver.BeginShutdown() }

const (
	// releaseTimeout limits how long Close waits for the release of a witness.
	releaseTimeout = 500 * time.Millisecond
	releasePoll    = 5 * time.Millisecond
)

// releaseWitness ends an engagement during which nothing was written, so that the other members can
// start without this one. If it fails, the result is that of a power failure.
func (m *Member) releaseWitness() {
	if _, ok := m.Witness(); !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	var outstanding atomic.Bool
	release := func(c *core.Core) []core.Event {
		outstanding.Store(c.ReleaseWitness())
		return nil
	}
	for m.do(ctx, release) == nil && outstanding.Load() && wait.For(ctx, releasePoll) {
	}
}

// maxWitnessCalls limits the calls in progress for each witness, including abandoned ones that
// ignore their context, as calls on a network file system can.
const maxWitnessCalls = 4

var (
	errNoWitnessStore = errors.New("this member has no witness store configured")
	errWitnessHangs   = fmt.Errorf("%d earlier calls to the witness store have not returned",
		maxWitnessCalls)
)

// witnessIO implements driver.WitnessEnvironment.
type witnessIO struct {
	member *Member
	ctx    context.Context // canceled when the member stops
	cancel context.CancelFunc
	calls  map[MemberID]*atomic.Int32 // calls in progress; the map is owned by the loop
	file   backgroundFile
}

func newWitnessIO(m *Member) *witnessIO {
	w := &witnessIO{member: m, calls: map[MemberID]*atomic.Int32{}}
	w.file.member, w.file.name = m, witnessFile
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

// Call implements driver.WitnessEnvironment. Close does not wait for the call, which may hang.
func (w *witnessIO) Call(call core.WitnessCall) {
	for id, n := range w.calls {
		if id != call.Witness && n.Load() == 0 {
			delete(w.calls, id)
		}
	}
	inProgress := w.calls[call.Witness]
	if inProgress == nil {
		inProgress = new(atomic.Int32)
		w.calls[call.Witness] = inProgress
	}
	if inProgress.Load() >= maxWitnessCalls {
		w.member.driver.WitnessResult(core.WitnessResult{Call: call, Err: errWitnessHangs})
		return
	}
	inProgress.Add(1)
	go func() {
		result := w.execute(call)
		inProgress.Add(-1)
		w.member.driver.WitnessResult(result)
	}()
}

func (w *witnessIO) execute(call core.WitnessCall) core.WitnessResult {
	result := core.WitnessResult{Call: call, Err: errNoWitnessStore}
	if w.member.cfg.Witness == nil {
		return result
	}
	var store WitnessStore
	if store, result.Err = w.member.cfg.Witness(call.Witness); result.Err != nil {
		return result
	}
	ctx, cancel := context.WithTimeout(w.ctx, core.WitnessCallTimeouts*w.member.electionTimeout())
	defer cancel()
	if call.Data == nil {
		result.Data, result.Version, result.Err = store.Load(ctx)
	} else {
		result.Err = store.Swap(ctx, call.Version, call.Data)
	}
	return result
}

// witnessFile, in the log's directory, holds the newest witness record that the member has seen.
const witnessFile = "witness.json"

// Save implements driver.WitnessEnvironment.
func (w *witnessIO) Save(record group.WitnessRecord) { w.file.save(record.Encode()) }

// savedWitnessRecord returns the record in witnessFile, or zero if there is none. An unreadable
// file does not keep the member from starting, because the next record that is loaded replaces it.
func savedWitnessRecord(cfg Config) (record group.WitnessRecord) {
	path := cfg.FS.PathJoin(cfg.Dir, witnessFile)
	f, err := cfg.FS.Open(path)
	if err == nil {
		var data []byte
		data, err = io.ReadAll(io.LimitReader(f, group.MaxWitnessRecordBytes+1))
		if err = errors.Join(err, f.Close()); err == nil {
			record, err = group.DecodeWitnessRecord(data)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("failed to read the saved copy of the witness record; a rollback of the "+
			"witness while this member was down cannot be detected", "path", path, "error", err)
	}
	return record
}
