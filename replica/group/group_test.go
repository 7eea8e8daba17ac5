package group

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

var samplePosition = Position{
	Index: 300, Term: 7, ConfigIndex: 299,
	Config: Configuration{
		Voters: []MemberID{1, 2, 3}, Learners: []MemberID{9}, VotersOutgoing: []MemberID{1, 2},
		LearnersNext: []MemberID{2}, AutoLeave: true,
	},
	Sessions: map[MemberID]Session{3: {Boot: 1, Seq: 130}, 1: {Boot: 2, Seq: 5}},
}

var sampleBatch = Batch{
	Origin:   Origin{Member: 0x8e9e05c52164694d, Boot: 2, Seq: 300},
	Commands: [][]byte{{}, {0}, []byte("a\nb\xff")},
}

var sampleChange = ProposedChange{
	Origin: Origin{Member: 0x8e9e05c52164694d, Boot: 2, Seq: 2},
	Reconfiguration: Reconfiguration{
		If: 7, Add: []MemberID{4}, Learn: []MemberID{5}, Remove: []MemberID{0x8e9e05c52164694d},
		Context: []byte("hi"),
	},
}

func mustEncode(c ProposedChange) []byte {
	b, err := c.Encode()
	if err != nil {
		panic(err)
	}
	return b
}

// These encodings are persistent. They may change only together with their version number.
func TestGoldenBytes(t *testing.T) {
	for _, c := range []struct {
		name, want string
		got        []byte
	}{
		{
			"position", "02ac0207030102030109020102010201ab020201020503018201",
			samplePosition.Encode(),
		},
		{"empty position", "02000000000000000000", Position{}.Encode()},
		{
			"change",
			"0800120408001004120408031005120d080110cdd2918bd2b881cf8e011a1001cdd2918bd2b881cf8e010202076869", mustEncode(sampleChange),
		},
		{"batch", "01cdd2918bd2b881cf8e0102ac020300010004610a62ff", sampleBatch.Encode()},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestRoundTrip(t *testing.T) {
	p, err := DecodePosition(samplePosition.Encode())
	if err != nil || !reflect.DeepEqual(p, samplePosition) {
		t.Errorf("position decoded as %+v, %v", p, err)
	}
	b, err := DecodeBatch(sampleBatch.Encode())
	if err != nil || b.Origin != sampleBatch.Origin || len(b.Commands) != 3 ||
		!bytes.Equal(b.Commands[2], sampleBatch.Commands[2]) {
		t.Errorf("batch decoded as %+v, %v", b, err)
	}
	p, err = DecodePosition(append([]byte{1}, 5, 2, 1, 9, 0, 0, 0, 0, 0))
	if want := (Position{Index: 5, Term: 2, Config: Configuration{
		Voters: []MemberID{9},
	}}); err != nil || !reflect.DeepEqual(p, want) {
		t.Errorf("version 1 position decoded as %+v, %v", p, err)
	}
	for _, want := range []ProposedChange{
		sampleChange,
		{Origin: Origin{Member: 1}, Reconfiguration: Reconfiguration{If: 3, Context: []byte("x")}},
	} {
		if got, err := DecodeChange(mustEncode(want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("change decoded as %+v, %v", got, err)
		}
	}
	c := samplePosition.Config
	if got := ConfigurationOf(c.ConfState()); !reflect.DeepEqual(got, c) {
		t.Errorf("configuration converted back to %+v", got)
	}
}

// Truncated input, trailing bytes and future versions are rejected without a panic.
func TestMalformed(t *testing.T) {
	for name, c := range map[string]struct {
		bytes  []byte
		decode func([]byte) error
	}{
		"position": {
			samplePosition.Encode(),
			func(b []byte) error { _, err := DecodePosition(b); return err },
		},
		"batch": {
			sampleBatch.Encode(), func(b []byte) error { _, err := DecodeBatch(b); return err },
		},
	} {
		for n := range c.bytes {
			if err := c.decode(c.bytes[:n]); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s truncated to %d bytes: %v", name, n, err)
			}
		}
		if err := c.decode(append([]byte{3}, c.bytes[1:]...)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s of version 3: %v", name, err)
		}
		if err := c.decode(append(bytes.Clone(c.bytes), 0)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s with a byte too many: %v", name, err)
		}
	}
}

func TestLimitsOfDecoders(t *testing.T) {
	manyVoters := append([]byte{1, 1, 1}, 0xff, 0xff, 0x7f) // 2 million voters
	if _, err := DecodePosition(manyVoters); !errors.Is(err, ErrMalformed) {
		t.Errorf("a position with millions of voters: %v", err)
	}
	manyCommands := append([]byte{1, 1, 1, 1}, 0xff, 0xff, 0xff, 0x7f)
	if _, err := DecodeBatch(manyCommands); !errors.Is(err, ErrMalformed) {
		t.Errorf("a batch with millions of commands: %v", err)
	}
}

// A change must list each member at most once and stay within the size limits.
func TestChangeLimits(t *testing.T) {
	many := make([]MemberID, MaxChangeMembers+1)
	for i := range many {
		many[i] = MemberID(i + 1)
	}
	for name, r := range map[string]Reconfiguration{
		"zero":              {Add: []MemberID{0}},
		"twice":             {Add: []MemberID{4}, Remove: []MemberID{4}},
		"too many members":  {Learn: many},
		"too large context": {Context: make([]byte, MaxChangeContextBytes+1)},
	} {
		if err := r.Validate(); !errors.Is(err, ErrBadChange) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (Reconfiguration{Learn: many[1:], Context: make([]byte,
		MaxChangeContextBytes)}).Validate(); err != nil {
		t.Errorf("at the limits: %v", err)
	}
}

// DecodeChange rejects anything that Encode cannot produce, including leaving a joint
// configuration.
func TestMalformedChange(t *testing.T) {
	change := func(edit func(*raftpb.ConfChangeV2)) []byte {
		v2 := &raftpb.ConfChangeV2{}
		if err := proto.Unmarshal(mustEncode(sampleChange), v2); err != nil {
			t.Fatal(err)
		}
		edit(v2)
		b, err := proto.Marshal(v2)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for name, b := range map[string][]byte{
		"empty":          nil,
		"garbage":        []byte("x"),
		"no context":     change(func(c *raftpb.ConfChangeV2) { c.Context = nil }),
		"future version": change(func(c *raftpb.ConfChangeV2) { c.Context[0] = 2 }),
		"cut context":    change(func(c *raftpb.ConfChangeV2) { c.Context = c.Context[:4] }),
		"leaving":        change(func(c *raftpb.ConfChangeV2) { c.Changes = nil }),
		"explicit": change(func(c *raftpb.ConfChangeV2) {
			c.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
		}),
		"same member": change(func(c *raftpb.ConfChangeV2) {
			c.Changes[0].NodeId = c.Changes[1].NodeId
		}),
		"mixed": change(func(c *raftpb.ConfChangeV2) {
			c.Changes[0].Type = raftpb.ConfChangeUpdateNode.Enum()
		}),
	} {
		if c, err := DecodeChange(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, c, err)
		}
	}
}

func FuzzDecodeChange(f *testing.F) {
	f.Add(mustEncode(sampleChange))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := DecodeChange(data)
		if err != nil {
			return
		}
		if again, err := DecodeChange(mustEncode(c)); err != nil || !reflect.DeepEqual(again, c) {
			t.Errorf("%x round-tripped to %+v, %v, want %+v", data, again, err, c)
		}
	})
}

func TestSeen(t *testing.T) {
	p := Position{Sessions: map[MemberID]Session{1: {Boot: 3, Seq: 10}}}
	for _, c := range []struct {
		o    Origin
		want bool
	}{
		{Origin{1, 3, 10}, true},
		{Origin{1, 3, 9}, true},
		{Origin{1, 3, 11}, false},
		{Origin{1, 2, 99}, true}, // from an earlier boot, so it must be skipped
		{Origin{1, 4, 1}, false},
		{Origin{2, 1, 1}, false},
	} {
		if got := p.Seen(c.o); got != c.want {
			t.Errorf("Seen(%+v) = %v", c.o, got)
		}
	}
}

func TestProposer(t *testing.T) {
	if got := Proposer(sampleBatch.Encode()); got != sampleBatch.Origin.Member {
		t.Errorf("proposer is %v", got)
	}
	if got := Proposer(nil); got != 0 {
		t.Errorf("proposer of nothing is %v", got)
	}
}

func TestParseMemberID(t *testing.T) {
	if id, err := ParseMemberID("8e9e05c52164694d"); err != nil ||
		id.String() != "8e9e05c52164694d" {
		t.Errorf("got %v, %v", id, err)
	}
	for _, bad := range []string{"", "0", "x", "-1", "8e9e05c52164694d0"} {
		if id, err := ParseMemberID(bad); err == nil {
			t.Errorf("ParseMemberID(%q) = %v", bad, id)
		}
	}
}

func FuzzDecodePosition(f *testing.F) {
	f.Add(samplePosition.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodePosition(b)
		if err != nil {
			return
		}
		if again, err := DecodePosition(p.Encode()); err != nil ||
			!bytes.Equal(again.Encode(), p.Encode()) {
			t.Errorf("%x round-tripped to %+v, %v", b, again, err)
		}
	})
}

func FuzzDecodeBatch(f *testing.F) {
	f.Add(sampleBatch.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		head, ok := BatchHeader(data)
		proposer := Proposer(data)
		b, err := DecodeBatch(data)
		if err != nil {
			return
		}
		if !ok || head.Origin != b.Origin || head.Pipelined != b.Pipelined ||
			proposer != b.Origin.Member {
			t.Errorf("%+v has header %+v, %t and proposer %v", b, head, ok, proposer)
		}
		if again, err := DecodeBatch(b.Encode()); err != nil ||
			len(again.Commands) != len(b.Commands) {
			t.Errorf("%x round-tripped to %+v, %v", data, again, err)
		}
	})
}

func TestIsQuorum(t *testing.T) {
	three := Configuration{Voters: []MemberID{1, 2, 3}}
	for _, c := range []struct {
		name   string
		config Configuration
		ids    []MemberID
		want   bool
	}{
		{"two of three", three, []MemberID{1, 3}, true},
		{"one of three", three, []MemberID{1}, false},
		{"a non-member", three, []MemberID{1, 4}, false},
		{
			"a learner", Configuration{Voters: []MemberID{1, 2, 3}, Learners: []MemberID{4}},
			[]MemberID{1, 4}, false,
		},
		{"half", Configuration{Voters: []MemberID{1, 2, 3, 4}}, []MemberID{1, 2}, false},
		{
			"both halves of a joint configuration",
			Configuration{Voters: []MemberID{1, 2, 3}, VotersOutgoing: []MemberID{1, 2}},
			[]MemberID{1, 2}, true,
		},
		{
			"the incoming half alone",
			Configuration{Voters: []MemberID{1, 2, 3}, VotersOutgoing: []MemberID{1, 4, 5}},
			[]MemberID{1, 2}, false,
		},
		{
			"the outgoing half alone",
			Configuration{Voters: []MemberID{1, 4, 5}, VotersOutgoing: []MemberID{1, 2, 3}},
			[]MemberID{1, 2}, false,
		},
		{"no voters", Configuration{}, nil, false},
	} {
		if got := c.config.IsQuorum(c.ids...); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}
