package group

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
)

const (
	witnessA MemberID = witnessPrefix<<32 | 0xa
	witnessB MemberID = witnessPrefix<<32 | 0xb
)

var exampleRecord = WitnessRecord{
	Witness: witnessA, Sequence: 4, Term: 7, Member: 2, Boot: 3, Engaged: true,
	LogTerm: 7, LogIndex: 1042,
}

func TestWitnessRecordFormat(t *testing.T) {
	const golden = `{"format":1,"witness":"8604536578863267850","sequence":4,"term":7,` +
		`"member":"2","boot":3,"engaged":true,"logTerm":7,"logIndex":1042,"invalid":false,` +
		`"crc32":2221904941}` + "\n"
	data := exampleRecord.Encode()
	if got, err := DecodeWitnessRecord(data); string(data) != golden || got != exampleRecord {
		t.Fatalf("encoded as %s, decoded as %+v, %v", data, got, err)
	}
	bad := [][]byte{
		bytes.Replace(data, []byte(`"format":1`), []byte(`"format":2`), 1),
		append(bytes.Clone(data), bytes.Repeat([]byte(" "), MaxWitnessRecordBytes)...),
	}
	for bit := range 8 * len(data) {
		flipped := bytes.Clone(data)
		flipped[bit/8] ^= 1 << (bit % 8)
		bad = append(bad, flipped, data[:bit/8])
	}
	for _, data := range bad {
		if _, err := DecodeWitnessRecord(data); !errors.Is(err, ErrMalformed) {
			t.Errorf("%q: got %v, want ErrMalformed", data, err)
		}
	}
}

func FuzzDecodeWitnessRecord(f *testing.F) {
	f.Add(exampleRecord.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		var r WitnessRecord // encoding it gives the input a valid checksum
		if json.Unmarshal(data, &r) == nil && len(r.Encode()) <= MaxWitnessRecordBytes {
			if _, err := DecodeWitnessRecord(r.Encode()); err != nil {
				t.Errorf("%q is rejected: %v", r.Encode(), err)
			}
		}
		if r, err := DecodeWitnessRecord(data); err == nil && !bytes.Equal(r.Encode(), data) {
			t.Errorf("%q is accepted, but encodes as %q", data, r.Encode())
		}
	})
}

func TestWitnessIsAVoterButNotAMember(t *testing.T) {
	c := Configuration{
		Voters: []MemberID{1, 2}, VotersOutgoing: []MemberID{1, 2}, AutoLeave: true,
		Witness: witnessB, WitnessOutgoing: witnessA,
	}
	pos, err := DecodePosition(Position{Config: c}.Encode())
	if err != nil || !reflect.DeepEqual(pos.Config, c) ||
		!reflect.DeepEqual(ConfigurationOf(c.ConfState()), c) {
		t.Errorf("%+v is decoded as %+v, %v, and is %v to Raft", c, pos.Config, err, c.ConfState())
	}
	if c.Contains(witnessA) || c.IsVoter(witnessB) || len(c.Members()) != 2 {
		t.Errorf("a witness is among the members %v", c.Members())
	}
	if !c.IsQuorum(1, 2) || !c.IsQuorum(1, witnessA, witnessB) || c.IsQuorum(1, witnessB) ||
		c.IsQuorum(witnessA, witnessB) {
		t.Error("the quorums are wrong")
	}
	three := Configuration{Voters: []MemberID{1, 2, 3}, Witness: witnessA}
	if three.IsQuorum(1, 2) {
		t.Error("two of four voters are a quorum")
	}
}
