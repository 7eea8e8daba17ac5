package etcddir

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// ErrUnsupported is returned, wrapped with the remedy, for data that a migration would lose.
var ErrUnsupported = etcdsnap.ErrUnsupported

// CheckContents returns ErrUnsupported, wrapped, if the directory holds data that Kvorum does
// not migrate: v2 keys or users, unknown records or log entries, or the formats of a newer etcd.
func (d *Directory) CheckContents() error {
	if err := d.CheckV3Contents(); err != nil {
		return err
	}
	return d.checkV2()
}

// CheckV3Contents is like CheckContents, but accepts v2 data.
func (d *Directory) CheckV3Contents() error {
	if err := etcdsnap.CheckVersion(d.Version); err != nil {
		return err
	}
	if err := d.Database.CheckContents(); err != nil {
		return err
	}
	tail, err := d.Tail()
	for i := 0; i < len(tail) && err == nil; i++ {
		if tail[i].GetType() == raftpb.EntryNormal {
			_, err = DecodeRequest(tail[i])
		} else {
			_, err = DecodeChange(tail[i])
		}
	}
	return err
}

// checkV2 rejects a v2 store that holds more than cluster metadata.
func (d *Directory) checkV2() error {
	data, err := d.V2Data(math.MaxUint64)
	if err != nil {
		return err
	}
	return data.Check()
}
