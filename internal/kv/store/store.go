package store

import (
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/group"
)

// Store is the replicated state machine. It implements group.StateMachine. Its read methods are
// safe for concurrent use, including concurrently with Apply and Install.
//
// Store itself mainly changes the state: it applies entries, installs snapshots and notifies the
// observers. Each embedded part has one other responsibility, and has no reference to the Store.
type Store struct {
	database
	keyReader
	metadataReader
	caches
	stager
	pruner
	scrubber
	upkeep
	indexer indexer

	// observer and tokens may be nil. They are set before the first Apply.
	observer           Observer
	compactionObserver func(keep func() *Discarded)
	leaseObserver      lease.Observer
	sizeObserver       func(mvcc.Resize)
	memberObserver     func(MemberTable)
	tokens             Tokens
	// reader and decoded are used only by the apply goroutine, and reuse their memory.
	reader  *command.Reader
	decoded []decodedCommand

	rejections rejectionLog
}

var _ group.StateMachine = (*Store)(nil)

// newStore connects the parts of a Store. It opens no database and starts no goroutine.
func newStore(opts Options) *Store {
	// One pending signal is enough, because the woken goroutine handles all work that is due.
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	s := &Store{reader: command.NewReader()}
	s.database = database{opts: opts, sstablesChanged: signal(), stop: make(chan struct{})}
	db := &s.database
	s.keyReader = keyReader{
		db: db, hashing: make(chan struct{}, maxHashes), sizing: make(chan struct{}, 1),
	}
	s.metadataReader = metadataReader{db: db}
	s.caches = caches{db: db, indexer: &s.indexer}
	s.stager = stager{db: db}
	s.indexer = indexer{db: db, due: signal()}
	s.pruner = pruner{
		db: db, indexer: &s.indexer, stager: &s.stager, due: signal(), awaited: signal(),
	}
	s.upkeep = upkeep{db: db, metadataChanged: signal(), written: signal(), earlyFlushDue: signal()}
	s.scrubber = scrubber{db: db, upkeep: &s.upkeep}
	return s
}
