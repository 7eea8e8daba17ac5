package store

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	currentFile = statedir.CurrentFile
	stagedFile  = statedir.StagedFile
	dbPrefix    = statedir.DBPrefix
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// pointer is the content of the CURRENT and STAGED files. It names a database directory and, in
// STAGED, the Raft entry at which the snapshot was taken.
//
//	db-000002 1234 7    name, index, term; both numbers are 0 in CURRENT
//	crc32c=0badcafe     checksum of the first line, including its newline
type pointer struct {
	name  string
	index group.Index
	term  group.Term
}

func (p pointer) encode() []byte {
	line := fmt.Sprintf("%s %d %d\n", p.name, p.index, p.term)
	return fmt.Appendf(nil, "%scrc32c=%08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}

func decodePointer(b []byte) (pointer, error) {
	line, sum, ok := strings.Cut(string(b), "\n")
	if want := fmt.Sprintf("crc32c=%08x\n", crc32.Checksum([]byte(line+"\n"), castagnoli)); !ok ||
		sum != want {
		return pointer{}, fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	parts := strings.Split(line, " ")
	if len(parts) != 3 {
		return pointer{}, fmt.Errorf("%w: found %d fields, expected 3", ErrDamaged, len(parts))
	}
	index, err1 := strconv.ParseUint(parts[1], 10, 64)
	term, err2 := strconv.ParseUint(parts[2], 10, 64)
	p := pointer{name: parts[0], index: group.Index(index), term: group.Term(term)}
	if _, err3 := dbNumber(p.name); errors.Join(err1, err2, err3) != nil {
		return pointer{}, fmt.Errorf("%w: %w", ErrDamaged, errors.Join(err1, err2, err3))
	}
	return p, nil
}

func dbName(n int) string { return fmt.Sprintf("%s%06d", dbPrefix, n) }

func dbNumber(name string) (int, error) {
	digits, ok := strings.CutPrefix(name, dbPrefix)
	n, err := strconv.Atoi(digits)
	if !ok || err != nil || n < 1 || dbName(n) != name {
		return 0, fmt.Errorf("invalid database directory name %q", name)
	}
	return n, nil
}

func (o Options) files() statedir.Dir { return statedir.Dir{FS: o.FS, Path: o.Dir} }

func (o Options) join(name string) string { return o.files().Join(name) }

// writePointer atomically and durably replaces a pointer file.
func (o Options) writePointer(name string, p pointer) error {
	return o.files().WritePointer(name, p.encode())
}

func (o Options) syncDir() error { return durable.SyncDir(o.FS, o.Dir) }

// readStaged returns the pointer to the staged snapshot. Its name is "" if there is none.
func (o Options) readStaged() (pointer, error) {
	p, err := o.readPointer(stagedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return pointer{}, nil
	}
	return p, err
}

func (o Options) readPointer(name string) (pointer, error) {
	b, err := diskerr.Reread(func() ([]byte, error) { return o.files().ReadPointer(name) })
	lost := diskerr.IsLost(err)
	if diskerr.IsAbsent(err) { // that is a loss only for CURRENT, and only if it had a database
		lost = false
		if name == currentFile {
			names, listErr := o.databases()
			if diskerr.IsTemporary(listErr) {
				return pointer{}, listErr
			}
			lost = len(names) > 0
		}
	}
	if lost {
		return pointer{}, asDamage(err)
	} else if err != nil {
		return pointer{}, err
	}
	p, err := decodePointer(b)
	if err != nil {
		return p, fmt.Errorf("%s: %w", o.join(name), err)
	}
	return p, nil
}

// Exists reports whether dir contains a database.
func Exists(fs vfs.FS, dir string) (bool, error) {
	return durable.Exists(fs, fs.PathJoin(dir, currentFile))
}

// Create writes the initial database of a new cluster, which is identical on all members: no keys,
// the given members, and position pos. It replaces the remains of an interrupted Create, and fails
// without changing anything if a complete database exists.
func Create(opts Options, pos group.Position, members []Member) error {
	opts = opts.withDefaults()
	if err := opts.makeDir(); err != nil {
		return err
	}
	name := dbName(1)
	db, err := opts.openPebble(name, false, opts.newDiskMonitor())
	if err != nil {
		return err
	}
	b := db.NewBatch()
	err = errors.Join(
		writeInitial(b, pos, members),
		b.Commit(),
		db.Flush(),
		db.Close(),
		opts.syncDir(), // the database must be durable before CURRENT points to it
	)
	if err != nil {
		return fmt.Errorf("failed to create the database: %w", err)
	}
	return opts.writePointer(currentFile, pointer{name: name})
}

// writeInitial adds the records of a database without keys to a batch.
func writeInitial(b pebbledb.Batch, pos group.Position, members []Member) error {
	return errors.Join(
		b.Set([]byte(metaFormat), formatRecord(0)),
		b.Set([]byte(metaPosition), pos.Encode()),
		writeMembers(b, members),
		mvcc.Create(b),
	)
}

// makeDir prepares the directory for a new database.
func (o Options) makeDir() error {
	switch exists, err := Exists(o.FS, o.Dir); {
	case err != nil:
		return fmt.Errorf("failed to create the database: %w", err)
	case exists:
		return fmt.Errorf("failed to create the database: %s already contains one", o.Dir)
	}
	if err := durable.MakeDir(o.FS, o.Dir); err != nil {
		return fmt.Errorf("failed to create the database: %w", err)
	}
	return o.removeObsolete("")
}

// Open opens the database in opts.Dir and removes the remains of any interrupted Install or Stage.
func Open(opts Options) (*Store, error) {
	opts = opts.withDefaults()
	s := newStore(opts)
	g, pos, err := s.openCurrent()
	if isDamage(err) && opts.OnCorruptOpen != nil {
		g, pos, err = s.openPlaceholder(opts.currentName(), err)
	}
	if err != nil {
		return nil, err
	}
	s.opts.OnLoadProgress = nil // progress is reported only for Open, not for later snapshots
	s.opts.verify = false
	s.setCurrent(g, pos)
	s.rejections.since = pos.Index + 1
	if !opts.Deterministic {
		s.running.Go(s.indexer.run)
		s.indexer.trigger(g)
		compacted := s.CompactRevision()
		s.running.Go(func() { s.pruner.run(compacted) })
		s.pruner.trigger(g)
		if opts.OnDamage != nil {
			s.running.Go(s.upkeep.run)
			s.upkeep.triggerMetadataCopy()
		}
	}
	return s, nil
}

func (d *database) openCurrent() (*generation, group.Position, error) {
	p, err := d.opts.readPointer(currentFile)
	if err == nil {
		err = d.opts.removeObsolete(p.name)
	}
	if err == nil && d.opts.LogTruncated != nil && !d.opts.hasNewerFormat(p.name) {
		err = d.opts.checkLastRecord(p.name)
	}
	if err != nil {
		return nil, group.Position{}, err
	}
	return d.openGeneration(d.opts, p.name, nil)
}

// currentName returns the name in CURRENT. If that file is corrupt, it returns the oldest database,
// because a later one may be an incomplete snapshot.
func (o Options) currentName() string {
	if p, err := o.readPointer(currentFile); err == nil {
		return p.name
	}
	names, _ := o.databases() // the caller fails to read the result too
	return append(names, dbName(1))[0]
}

// databases returns the names of all databases in ascending order.
func (o Options) databases() ([]string, error) {
	names, err := o.FS.List(o.Dir)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool {
		_, err := dbNumber(name)
		return err != nil
	}), err
}

// removeObsolete removes all databases except the current and the staged one.
func (o Options) removeObsolete(current string) error {
	staged, err := o.readStaged()
	if err != nil {
		return err
	}
	if staged.name != "" && staged.name == current { // crashed at the end of Install
		if err := o.files().Unstage(); err != nil {
			return fmt.Errorf("failed to clean up after an interrupted snapshot installation: %w",
				err)
		}
	}
	names, err := o.databases()
	for _, name := range names {
		if name == current || name == staged.name {
			continue
		}
		if err := o.discard(name); err != nil {
			return fmt.Errorf("failed to remove an obsolete database: %w", err)
		}
	}
	return err
}

// openGeneration opens the named database and loads its key index and metadata. keys holds the
// records of the database, or is nil if they must be read from disk.
func (d *database) openGeneration(
	opts Options, name string, keys *mvcc.Collector,
) (*generation, group.Position, error) {
	var none group.Position
	g := &generation{name: name, blocks: d.opts.newBlockCache(), damage: new(damage)}
	defer g.blocks.Unref() // the database holds its own reference
	g.refs.Store(1)
	monitor := d.monitorOf(g)
	g.monitor = monitor
	opts.blocks = g.blocks
	db, err := opts.openPebble(name, true, monitor)
	if err != nil {
		return nil, none, err
	}
	g.db = db
	pos, err := g.load(opts, keys)
	if failure := monitor.serve(); failure != nil {
		err = failure
	} else if isDamage(err) {
		err = cmp.Or(g.damage.load().Err, asDamage(err)) // the former names the file
	}
	if err != nil {
		monitor.pacer.stop()
		if closing := db.Close(); closing != nil {
			d.opts.Logger.Warn("failed to close the database after a load error", "error", closing)
		}
		return nil, none, fmt.Errorf("failed to load the database in %s: %w", d.opts.join(name),
			err)
	}
	g.durable.Store(uint64(pos.Index)) // everything was read from disk
	g.upgradeFormat(d.opts)
	d.open.add()
	return g, pos, nil
}

// monitorOf returns the monitor for a database that is being opened.
func (d *database) monitorOf(g *generation) *diskMonitor {
	w := &diskMonitor{fatal: d.opts.Fatal, tablesChanged: d.tablesChanged, flushed: func() {
		g.flushed.Store(true)
	}}
	if d.opts.OnDamage != nil {
		w.damaged = func(err error) { _ = d.checkRead(g, err) }
	}
	return w
}

func (g *generation) load(o Options, keys *mvcc.Collector) (group.Position, error) {
	pos, err := g.loadMetadata()
	if err != nil {
		return pos, err
	}
	opts := mvcc.Options{
		ValueCacheBytes: o.ValueCacheBytes, Collector: keys, OnIndexBuild: o.OnIndexBuild,
		OnLoadProgress: o.OnLoadProgress, BuildBytes: o.IndexBuildBytes,
		SummaryBytes: o.SummaryBytes, Verify: o.verify, IndexBytes: o.IndexBytes,
		ReadOnly: o.readOnly, Readers: o.readers(),
		OnRebuild: func(cause error) {
			o.Logger.Info("rebuilding the key index on disk; the keys are not affected", "cause", cause)
		},
		Leased: func(key string, id int64) { g.leases.Move(key, 0, lease.ID(id)) },
	}
	if g.state, err = mvcc.Open(g.db, opts); err != nil {
		return pos, err
	}
	g.checkpoints.now, g.checkpoints.revision = Checkpoint{pos.Index, g.state.Hash()},
		g.state.Revision()
	return pos, nil
}

// readers returns mvcc.Options.Readers.
func (o Options) readers() int {
	if o.Deterministic {
		return 0
	}
	return min(runtime.GOMAXPROCS(0), maxRangeReaders)
}

// loadMetadata loads everything except the keys.
func (g *generation) loadMetadata() (group.Position, error) {
	var none group.Position
	t, err := readTables(g.db.Reader)
	if err != nil {
		return none, err
	}
	g.published.Store(t)
	if g.leases, err = lease.Load(g.db.Reader); err != nil {
		return none, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if g.quotas, err = readQuotas(g.db.Reader); err != nil {
		return none, err
	}
	users, err := readAuth(g.db.Reader)
	if err != nil {
		return none, err
	}
	g.auth.current.Store(users)
	return readPosition(g.db.Reader)
}

func readPosition(db pebbledb.Reader) (group.Position, error) {
	var none group.Position
	value, closer, err := db.Get([]byte(metaPosition))
	if err != nil {
		return none, fmt.Errorf("%w: cannot read the applied index record: %w", ErrDamaged, err)
	}
	defer closer.Close()
	pos, err := group.DecodePosition(value)
	if err != nil {
		return none, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return pos, nil
}
