package command

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
	"github.com/kvorum/kvorum/replica/group"
)

// Upgrade is a request to raise the cluster's feature level.
type Upgrade struct {
	Level uint64
	// ConfigIndex identifies the membership whose support for Level the proposer has checked.
	ConfigIndex group.Index
}

// EncodeUpgrade returns the command for u. It begins with group.Barrier, so release 8451e20 stops
// when it reaches the command, instead of skipping it and diverging.
func EncodeUpgrade(u Upgrade) []byte {
	body := protowire.AppendVarint(protowire.AppendVarint(nil, u.Level), uint64(u.ConfigIndex))
	b := protowire.AppendTag([]byte(group.Barrier), extUpgrade, protowire.BytesType)
	return protowire.AppendBytes(b, body)
}

func decodeUpgrade(b []byte) (u Upgrade, ok bool) {
	d := wire.Decoder{Rest: b}
	u = Upgrade{Level: d.Uint(), ConfigIndex: group.Index(d.Uint())}
	return u, d.Done() && u.Level != 0
}
