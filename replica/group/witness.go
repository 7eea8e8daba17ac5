package group

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// witnessPrefix is the upper half of every witness ID: "witn" in ASCII.
const witnessPrefix = 0x7769746e

// WitnessID returns the witness ID with the number n. Like a member ID, it must never be reused, so
// applications should call replica.NewWitnessID.
func WitnessID(n uint32) MemberID { return witnessPrefix<<32 | MemberID(n) }

// IsWitness reports whether id is in the range that is reserved for witnesses.
func (id MemberID) IsWitness() bool { return id>>32 == witnessPrefix }

// Witnesses returns the distinct witnesses of both halves of c, the incoming one first.
func (c Configuration) Witnesses() []MemberID {
	return slices.Compact(withWitness(withWitness(nil, c.Witness), c.WitnessOutgoing))
}

// withWitness returns voters followed by witness, if there is one. It does not modify voters.
func withWitness(voters []MemberID, witness MemberID) []MemberID {
	if witness == 0 {
		return voters
	}
	return append(slices.Clip(voters), witness)
}

// cutWitness is the inverse of withWitness.
func cutWitness(ids []MemberID) (voters []MemberID, witness MemberID) {
	i := slices.IndexFunc(ids, MemberID.IsWitness)
	if i < 0 {
		return ids, 0
	}
	return slices.Concat(ids[:i], ids[i+1:]), ids[i]
}

// These errors are returned, wrapped, by a WitnessStore.
var (
	// ErrWitnessMissing is returned by Load if the record definitely does not exist.
	ErrWitnessMissing = errors.New("the witness record does not exist")
	// ErrWitnessConflict is returned by Swap if the record does not have the expected version.
	ErrWitnessConflict = errors.New("the witness record was changed concurrently")
)

// WitnessStore holds the record of one witness, for example as an object in a bucket. It must be
// linearizable across all members, and safe for concurrent use. It need not retry.
type WitnessStore interface {
	// Load returns the record and a non-empty version that identifies its contents. The contents of
	// a record never repeat, so a hash of them is a valid version.
	Load(ctx context.Context) (data []byte, version string, err error)

	// Swap atomically and durably replaces the record, provided that it exists and has the given
	// version. An empty version creates the record, provided that it does not exist. After any
	// error the outcome is unknown: the write may still take effect, if its condition holds then.
	Swap(ctx context.Context, version string, data []byte) error
}

// MaxWitnessRecordBytes limits the size of an encoded WitnessRecord.
const MaxWitnessRecordBytes = 1024

// WitnessRecord is the entire state of a witness. docs/internals/formats/witness.md describes the
// encoding, and docs/internals/decisions/0022-witness.md the protocol.
type WitnessRecord struct {
	// Witness is the ID of the witness.
	Witness MemberID `json:"witness,string"`
	// Sequence is 1 in a new record and increases with every write.
	Sequence uint64 `json:"sequence"`
	// Term is the latest term in which the witness was used. Member is the candidate or leader that
	// used it, and Boot is that member's boot number, or 0; see MarksCommit and FencedBy.
	Term   Term     `json:"term"`
	Member MemberID `json:"member,string"`
	Boot   uint64   `json:"boot"`
	// Engaged is set while Member may count the witness as a copy of any entry of Term.
	Engaged bool `json:"engaged"`
	// LogTerm and LogIndex are the mark: the witness never votes for a log that ends before it.
	LogTerm  Term  `json:"logTerm"`
	LogIndex Index `json:"logIndex"`
	// Invalid is set permanently once a member has found that the record was rolled back or
	// copied, or when a new cluster is forced.
	Invalid bool `json:"invalid"`
}

// MarksCommit reports whether the mark was set by a leader's health check, and is therefore a
// committed entry. The mark of a vote or a release need not be one.
func (r WitnessRecord) MarksCommit() bool { return r.Boot == 0 && !r.Engaged && r.LogIndex != 0 }

// Invalidated returns an invalid successor of r. by is the member that fences the witness to force
// a new cluster, or 0 if the reason is a rollback or a copy.
func (r WitnessRecord) Invalidated(by MemberID) WitnessRecord {
	r.Sequence++
	r.Member, r.Boot, r.Engaged, r.Invalid = by, 0, true, true
	return r
}

// FencedBy returns the member that was passed to Invalidated. known is false for any other record,
// including one that release 0.2.0 has invalidated or fenced.
func (r WitnessRecord) FencedBy() (by MemberID, known bool) {
	if r.Invalid && r.Engaged && r.Boot == 0 {
		return r.Member, true
	}
	return 0, false
}

// storedWitnessRecord is the encoded form of a WitnessRecord.
type storedWitnessRecord struct {
	Format int `json:"format"`
	WitnessRecord
	Checksum uint32 `json:"crc32,omitempty"` // of the JSON object without this field
}

const witnessFormat = 1

// Encode returns r as one line of JSON with a checksum.
func (r WitnessRecord) Encode() []byte {
	stored := storedWitnessRecord{Format: witnessFormat, WitnessRecord: r}
	data, _ := json.Marshal(stored) // numbers and booleans cannot fail
	stored.Checksum = crc32.ChecksumIEEE(data)
	data, _ = json.Marshal(stored)
	return append(data, '\n')
}

// DecodeWitnessRecord decodes the output of Encode. Errors wrap ErrMalformed.
func DecodeWitnessRecord(data []byte) (WitnessRecord, error) {
	var stored storedWitnessRecord
	var problem string
	switch {
	case len(data) > MaxWitnessRecordBytes:
		problem = fmt.Sprintf("larger than %d bytes", MaxWitnessRecordBytes)
	case json.Unmarshal(data, &stored) != nil:
		problem = "invalid JSON"
	case stored.Format != witnessFormat:
		problem = fmt.Sprintf("format %d, expected %d", stored.Format, witnessFormat)
	case !bytes.Equal(data, stored.Encode()):
		problem = "checksum mismatch"
	default:
		return stored.WitnessRecord, nil
	}
	return WitnessRecord{}, fmt.Errorf("witness record: %w: %s", ErrMalformed, problem)
}
