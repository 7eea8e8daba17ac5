package command

import (
	"cmp"
	"encoding/binary"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/group"
)

// Extension holds the data that Kvorum adds to etcd's InternalRaftRequest. It is encoded in field
// numbers that etcd does not use, so a decoder that does not know them still reads the rest of the
// command correctly. Each field has a row in table if it is an operation, and otherwise in
// annotations. docs/internals/formats/store.md describes the encodings.
type Extension struct {
	// Term is the term of the leader that issued the command, or 0 for none. The command is
	// rejected if it is committed in an entry of another term (invariant R19).
	Term group.Term
	// Expired lists leases to revoke, each in its own revision. It requires a Term.
	Expired []lease.ID
	// GrantIndexes, if set, holds the expected lease.Lease.GrantIndex for each lease of an expiry
	// or a checkpoint, in the same order. It must not be set below level.GrantIndex.
	GrantIndexes []uint64
	// Disk is the ID of a member's data directory. It is set in the command with which the member
	// publishes its name and client URLs. Term may be 0 in that command.
	Disk string
	// Replayed marks a request from etcd's WAL that passed etcd's own checks. Permissions, alarms
	// and Kvorum's stricter limits on transactions do not apply to it.
	Replayed bool
	// Upgrade raises the feature level, if its Level is not 0. SetExtension ignores it; see
	// EncodeUpgrade.
	Upgrade Upgrade
	// Attribution is stored with the changes of the command. SetExtension ignores it; see EncodeAs.
	Attribution []byte
	// DeletionMark is set if the command puts a compressed Kubernetes object that has a deletion
	// timestamp. It has no effect below level.CompressedObjects. See also AppendDeletionMark.
	DeletionMark bool
	// Quota, if not nil, sets or deletes a prefix quota.
	Quota *QuotaChange
	// Autopilot, if not nil, changes the replicated state of autopilot.
	Autopilot *Autopilot
	// Catalog, if not nil, changes the catalog of logical clusters.
	Catalog *CatalogChange
	// Revocations, if not nil, replaces the stored certificate revocation lists.
	Revocations *Revocations
}

const (
	// The numbers of the fields that are encoded outside of SetExtension.
	extUpgrade      = 2005
	extAttribution  = 2006
	extDeletionMark = 2009
	// maxExpired limits the length of Extension.Expired.
	maxExpired = 4096
)

// codec converts between a field of Extension and its value in a command. The value of a field of
// type bytes excludes its length.
type codec struct {
	field protowire.Number
	kind  protowire.Type
	// encode returns nil if the field is not set. decode reports whether the value is valid.
	encode func(*Extension) []byte
	decode func(*Extension, []byte) bool
}

// annotations has one row for each field of Extension that qualifies an operation.
var annotations = []*codec{
	{
		field: 2001, kind: protowire.VarintType,
		encode: func(e *Extension) []byte {
			if e.Term == 0 {
				return nil
			}
			return protowire.AppendVarint(nil, uint64(e.Term))
		},
		decode: func(e *Extension, b []byte) bool {
			term, _ := protowire.ConsumeVarint(b)
			e.Term = group.Term(term)
			return true
		},
	},
	{
		field: 2003, kind: protowire.BytesType,
		encode: func(e *Extension) []byte { return append([]byte(nil), e.Disk...) },
		decode: func(e *Extension, b []byte) bool {
			e.Disk = string(b)
			return true
		},
	},
	flagCodec(2004, func(e *Extension) *bool { return &e.Replayed }),
	{
		field: extAttribution, kind: protowire.BytesType,
		encode: func(*Extension) []byte { return nil }, // see AppendAttribution
		decode: func(e *Extension, b []byte) bool {
			e.Attribution = b
			return attribution.Valid(b)
		},
	},
	{
		field: 2008, kind: protowire.BytesType,
		encode: func(e *Extension) (b []byte) {
			for _, index := range e.GrantIndexes {
				b = binary.BigEndian.AppendUint64(b, index)
			}
			return b
		},
		decode: func(e *Extension, b []byte) bool {
			for ; len(b) >= 8; b = b[8:] {
				e.GrantIndexes = append(e.GrantIndexes, binary.BigEndian.Uint64(b))
			}
			return len(b) == 0
		},
	},
	flagCodec(extDeletionMark, func(e *Extension) *bool { return &e.DeletionMark }),
}

// flagCodec returns the codec of a boolean, whose field is present only if it is true.
func flagCodec(field protowire.Number, flag func(*Extension) *bool) *codec {
	return &codec{
		field: field, kind: protowire.VarintType,
		encode: func(e *Extension) []byte {
			if !*flag(e) {
				return nil
			}
			return []byte{1}
		},
		decode: func(e *Extension, _ []byte) bool {
			*flag(e) = true
			return true
		},
	}
}

// codecs holds the codecs of all fields of Extension, sorted by field number.
var codecs = func() []*codec {
	all := slices.Clone(annotations)
	for _, r := range table {
		if r.codec != nil {
			all = append(all, r.codec)
		}
	}
	slices.SortFunc(all, func(a, b *codec) int { return cmp.Compare(a.field, b.field) })
	return all
}()

// SetExtension adds ext to a command.
func SetExtension(req *pb.InternalRaftRequest, ext Extension) {
	var b []byte
	for _, c := range codecs {
		switch value := c.encode(&ext); {
		case value == nil:
		case c.kind == protowire.BytesType:
			b = protowire.AppendBytes(protowire.AppendTag(b, c.field, c.kind), value)
		default:
			b = append(protowire.AppendTag(b, c.field, c.kind), value...)
		}
	}
	req.ProtoReflect().SetUnknown(b)
}

// AppendDeletionMark sets Extension.DeletionMark in an encoded command.
func AppendDeletionMark(command []byte) []byte {
	command = protowire.AppendTag(command, extDeletionMark, protowire.VarintType)
	return protowire.AppendVarint(command, 1)
}

// ExtensionOf returns the Extension of a command, or the zero value if it has none. It ignores
// other unknown fields.
func ExtensionOf(req *pb.InternalRaftRequest) (Extension, error) {
	var ext Extension
	if !ext.decode(req) {
		return Extension{}, ErrInvalidRequest
	}
	return ext, nil
}

// decode reads the extension of req into e, which must be zero, and reports whether it is valid.
func (e *Extension) decode(req *pb.InternalRaftRequest) bool {
	for b := []byte(req.ProtoReflect().GetUnknown()); len(b) > 0; {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return false
		}
		size := protowire.ConsumeFieldValue(number, kind, b[n:])
		if size < 0 {
			return false
		}
		value := b[n : n+size]
		b = b[n+size:]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		for _, c := range codecs {
			if c.field == number && (c.kind != kind || !c.decode(e, value)) {
				return false
			}
		}
	}
	return e.Term != 0 || len(e.Expired) == 0
}

// Expiry is the request to revoke the leases in Extension.Expired.
type Expiry []lease.ID

func (ids *Expiry) encode() (b []byte) {
	for _, id := range *ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return b
}

func decodeExpiry(e *Extension, b []byte) bool {
	if len(b)%8 != 0 || len(e.Expired)+len(b)/8 > maxExpired {
		return false
	}
	for ; len(b) > 0; b = b[8:] {
		e.Expired = append(e.Expired, lease.ID(binary.BigEndian.Uint64(b)))
	}
	return true
}
