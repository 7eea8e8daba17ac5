package store

import (
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// tables holds the replicated tables that are small enough to be replaced as a whole. A published
// value is immutable: a batch works on a copy and then publishes that copy, so readers see all
// tables as of the same entry.
//
// Keys, leases, quotas and users are too large for that, and have writers of their own.
type tables struct {
	level       featureLevelRow
	members     memberTable
	alarms      alarmTable
	downgrade   downgradeRow
	version     clusterVersionRow
	hashReset   hashResetRow
	autopilot   autopilotRow
	catalog     catalogTable
	revocations revocationsRow
}

// replicatedTable is a field of tables.
type replicatedTable interface {
	// read loads the table from a database.
	read(db pebbledb.Reader) error
	// write adds the changes to a batch. It is called only if there are any.
	write(b pebbledb.Batch) error
	isChanged() bool
	// forgetChanges keeps the value, but makes the table count as unchanged.
	forgetChanges()
}

// all is the one list of the tables; TestEveryTableIsListed checks that it is complete. The feature
// level is first, so that the database of a newer release is reported as such, and not as corrupt.
func (t *tables) all() [9]replicatedTable {
	return [...]replicatedTable{
		&t.level, &t.members, &t.alarms, &t.downgrade, &t.version, &t.hashReset, &t.autopilot,
		&t.catalog, &t.revocations,
	}
}

func readTables(db pebbledb.Reader) (*tables, error) {
	t := new(tables)
	for _, field := range t.all() {
		if err := field.read(db); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// writeChanges adds the changed tables to a batch, and reports whether there were any.
func (t *tables) writeChanges(b pebbledb.Batch) (changed bool, err error) {
	for _, field := range t.all() {
		if !field.isChanged() {
			continue
		}
		changed = true
		if err := field.write(b); err != nil {
			return changed, err
		}
	}
	return changed, nil
}

// forPublishing returns a copy of t from which the next batch can start.
func (t *tables) forPublishing() *tables {
	next := *t
	for _, field := range next.all() {
		field.forgetChanges()
	}
	return &next
}

// cell holds the value of a table. Copies of a cell share the value, so it is replaced, and never
// modified.
type cell[T any] struct {
	value   *T
	changed bool // by the current batch
}

func (c *cell[T]) load() T { return *c.value }

func (c *cell[T]) set(v T) {
	c.value = &v
	c.changed = true
}

func (c *cell[T]) isChanged() bool { return c.changed }

func (c *cell[T]) forgetChanges() { c.changed = false }
