package command

import (
	"encoding/binary"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/group"
)

// Extension holds the data that Kvorum adds to etcd's InternalRaftRequest. It is encoded in field
// numbers that etcd does not use, so a decoder that does not know them still reads the rest of the
// command correctly.
//
//	2001  varint  the leader's term, in a command that the leader initiates
//	2002  bytes   the IDs of expired leases, each 8 bytes, big-endian
//	2003  bytes   the disk ID of a member that publishes its attributes
//	2004  varint  1 in a command that a migration replays from etcd's WAL
//	2005  bytes   the new feature level and the configuration index, as two varints
//	2006  bytes   the attribution of the changes; see package attribution
//	2007  bytes   a quota: its limits on keys and on bytes, as two varints, and its prefix
//	2010  bytes   a change of autopilot's state, as JSON
type Extension struct {
	// Term is the term of the leader that issued the command, or 0 for none. The command is
	// rejected if it is committed in an entry of another term (invariant R19).
	Term group.Term
	// Expired lists leases to revoke, each in its own revision. It requires a Term.
	Expired []lease.ID
	// Disk is the ID of a member's data directory. It is set in the command with which the member
	// publishes its name and client URLs. Term may be 0 in that command.
	Disk string
	// Replayed marks a request from etcd's WAL that passed etcd's own checks. Permissions, alarms
	// and Kvorum's stricter limits on transactions do not apply to it.
	Replayed bool
	// Upgrade raises the feature level, if its Level is not 0; see EncodeUpgrade.
	Upgrade Upgrade
	// Attribution is stored with the changes of the command. SetExtension ignores it; see EncodeAs.
	Attribution []byte
	// Quota, if not nil, sets or deletes a prefix quota.
	Quota *QuotaChange
	// Autopilot, if not nil, changes the replicated state of autopilot.
	Autopilot *Autopilot
}

const (
	extTerm        = 2001
	extExpired     = 2002
	extDisk        = 2003
	extReplayed    = 2004
	extUpgrade     = 2005
	extAttribution = 2006
	extQuota       = 2007
	extAutopilot   = 2010
	// maxExpired limits the length of Extension.Expired.
	maxExpired = 4096
)

// SetExtension adds o to a command.
func SetExtension(req *pb.InternalRaftRequest, o Extension) {
	var b []byte
	if o.Term != 0 {
		b = protowire.AppendTag(b, extTerm, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(o.Term))
	}
	if len(o.Expired) > 0 {
		var ids []byte
		for _, id := range o.Expired {
			ids = binary.BigEndian.AppendUint64(ids, uint64(id))
		}
		b = protowire.AppendTag(b, extExpired, protowire.BytesType)
		b = protowire.AppendBytes(b, ids)
	}
	if o.Disk != "" {
		b = protowire.AppendTag(b, extDisk, protowire.BytesType)
		b = protowire.AppendString(b, o.Disk)
	}
	if o.Replayed {
		b = protowire.AppendVarint(protowire.AppendTag(b, extReplayed, protowire.VarintType), 1)
	}
	if o.Quota != nil {
		b = protowire.AppendTag(b, extQuota, protowire.BytesType)
		b = protowire.AppendBytes(b, o.Quota.encode())
	}
	if o.Autopilot != nil {
		b = protowire.AppendTag(b, extAutopilot, protowire.BytesType)
		b = protowire.AppendBytes(b, o.Autopilot.encode())
	}
	req.ProtoReflect().SetUnknown(b)
}

// ExtensionOf returns the Extension of a command, or the zero value if it has none. It ignores
// other unknown fields.
func ExtensionOf(req *pb.InternalRaftRequest) (Extension, error) {
	var o Extension
	for b := []byte(req.ProtoReflect().GetUnknown()); len(b) > 0; {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return Extension{}, ErrInvalidRequest
		}
		size := protowire.ConsumeFieldValue(number, kind, b[n:])
		if size < 0 {
			return Extension{}, ErrInvalidRequest
		}
		field := b[n : n+size]
		b = b[n+size:]
		switch {
		case number == extTerm && kind == protowire.VarintType:
			term, _ := protowire.ConsumeVarint(field)
			o.Term = group.Term(term)
		case number == extExpired && kind == protowire.BytesType:
			ids, _ := protowire.ConsumeBytes(field)
			if len(ids)%8 != 0 || len(o.Expired)+len(ids)/8 > maxExpired {
				return Extension{}, ErrInvalidRequest
			}
			for ; len(ids) > 0; ids = ids[8:] {
				o.Expired = append(o.Expired, lease.ID(binary.BigEndian.Uint64(ids)))
			}
		case number == extDisk && kind == protowire.BytesType:
			disk, _ := protowire.ConsumeBytes(field)
			o.Disk = string(disk)
		case number == extReplayed && kind == protowire.VarintType:
			o.Replayed = true
		case number == extUpgrade && kind == protowire.BytesType:
			body, _ := protowire.ConsumeBytes(field)
			var ok bool
			if o.Upgrade, ok = decodeUpgrade(body); !ok {
				return Extension{}, ErrInvalidRequest
			}
		case number == extAttribution && kind == protowire.BytesType:
			if o.Attribution, _ = protowire.ConsumeBytes(field); !attribution.Valid(o.Attribution) {
				return Extension{}, ErrInvalidRequest
			}
		case number == extQuota && kind == protowire.BytesType:
			body, _ := protowire.ConsumeBytes(field)
			if o.Quota = decodeQuotaChange(body); o.Quota == nil {
				return Extension{}, ErrInvalidRequest
			}
		case number == extAutopilot && kind == protowire.BytesType:
			body, _ := protowire.ConsumeBytes(field)
			if o.Autopilot = decodeAutopilot(body); o.Autopilot == nil {
				return Extension{}, ErrInvalidRequest
			}
		case number >= extTerm && number <= extQuota, number == extAutopilot:
			return Extension{}, ErrInvalidRequest
		}
	}
	if o.Term == 0 && len(o.Expired) > 0 {
		return Extension{}, ErrInvalidRequest
	}
	return o, nil
}
