package store

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// databaseFormat is a Pebble file format and the lowest cluster version at which it is used.
type databaseFormat struct {
	since  Version
	format uint64 // a pebble.FormatMajorVersion
}

// databaseFormats lists the formats in ascending order of version. Newer Pebble versions read older
// formats, but not the reverse, and a format upgrade is irreversible. Rolling back the binary must
// remain possible until all members run the new release. So add each new format as a separate line,
// with the first cluster version that no earlier release supports.
var databaseFormats = []databaseFormat{
	{Version{}, uint64(pebble.FormatValueSeparation)},
}

// formatAt returns the format for a cluster version.
func (o Options) formatAt(v Version) uint64 {
	format := o.formats[0].format
	for _, f := range o.formats[1:] {
		if v.Compare(f.since) >= 0 {
			format = f.format
		}
	}
	return format
}

// upgradeFormat upgrades the database to the format that the cluster version allows. If that fails,
// the database stays in its current format, and the next start tries again.
func (g *generation) upgradeFormat(o Options) {
	db := pebbledb.Unwrap(g.db)
	want := pebble.FormatMajorVersion(o.formatAt(g.tables().version.load()))
	have := db.FormatMajorVersion()
	if have >= want {
		return
	}
	if err := db.RatchetFormatMajorVersion(want); err != nil {
		o.Logger.Warn("failed to upgrade the database format; continuing with the current format",
			"directory", o.Dir, "from", uint64(have), "to", uint64(want), "error", oneLine{err})
	}
}
