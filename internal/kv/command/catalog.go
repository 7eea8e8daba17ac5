package command

import (
	"encoding/binary"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/wire"
)

const (
	// MaxCatalogRecordBytes limits the size of a record of the catalog.
	MaxCatalogRecordBytes = 32 << 10
)

// CatalogChange sets a record of the catalog of logical clusters. The state machine does not
// interpret records. The proposer checks a change against the whole catalog instead, and the change
// is rejected unless the catalog still has that version.
type CatalogChange struct {
	IfVersion, ID uint64
	Record        []byte
}

func (c *CatalogChange) check() error {
	if len(c.Record) == 0 || len(c.Record) > MaxCatalogRecordBytes {
		return ErrInvalidRequest
	}
	return nil
}

func (c *CatalogChange) encode() []byte {
	return append(binary.AppendUvarint(binary.AppendUvarint(nil, c.IfVersion), c.ID), c.Record...)
}

// decodeCatalogChange returns nil if b is malformed.
func decodeCatalogChange(b []byte) *CatalogChange {
	d := wire.Decoder{Rest: b}
	c := &CatalogChange{IfVersion: d.Uint(), ID: d.Uint()}
	c.Record = d.Rest
	if d.Rest = nil; !d.Done() || c.check() != nil {
		return nil
	}
	return c
}

func (c *CatalogChange) describe() string {
	return fmt.Sprintf("set record %x of the catalog of logical clusters", c.ID)
}
