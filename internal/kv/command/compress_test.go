package command

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// podLike returns a value of which half is hexadecimal identifiers and half is repeated text.
func podLike(n int) []byte {
	return append(hex.AppendEncode(nil, randomBytes(n/4)),
		strings.Repeat(`"f:status":{"f:conditions":{}},`, n/60)...)[:n]
}

func encodeForRoot(t testing.TB, req proto.Message) []byte {
	b, err := EncodeAs(req, nil, &pb.RequestHeader{Username: "root", AuthRevision: 3}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func putOfValue(value []byte) *pb.PutRequest {
	return &pb.PutRequest{Key: []byte("key"), Value: value}
}

// wrapBlock returns a compressed command without checking any limit.
func wrapBlock(block []byte, paddingBytes int) []byte {
	body := append(protowire.AppendBytes(nil, block), make([]byte, paddingBytes)...)
	return protowire.AppendBytes([]byte(compressedTag), body)
}

func TestCompress(t *testing.T) {
	txn := func(compareEnd string) *pb.TxnRequest {
		return &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("a"), RangeEnd: []byte(compareEnd)}},
			Success: []*pb.RequestOp{
				{Request: &pb.RequestOp_RequestPut{RequestPut: putOfValue(podLike(12000))}},
			},
		}
	}
	for name, c := range map[string]struct {
		req     proto.Message
		percent int // of the original size, rounded down to a multiple of 5
	}{
		"put":            {putOfValue(podLike(12000)), 55},
		"transaction":    {txn(""), 55},
		"padded":         {putOfValue(make([]byte, maxExpandedBytes-100)), 25},
		"too large":      {putOfValue(make([]byte, maxExpandedBytes)), 100},
		"incompressible": {putOfValue(randomBytes(12000)), 100},
		"key range":      {txn("b"), 100},
		"delete":         {&pb.DeleteRangeRequest{Key: make([]byte, 12000)}, 100},
	} {
		plain := encodeForRoot(t, c.req)
		got := Compress(slices.Clone(plain))
		if percent := 100 * len(got) / len(plain) / 5 * 5; percent != c.percent {
			t.Errorf("%s: compressed to %d%%, want %d%%", name, percent, c.percent)
		}
		if expanded, err := Expand(got); err != nil || !bytes.Equal(expanded, plain) {
			t.Errorf("%s: the expanded command differs: %v", name, err)
		}
		read, err := NewReader().Read(got)
		want, _ := NewReader().Read(plain)
		if err != nil || !proto.Equal(read.Request, want.Request) ||
			(read.Block.Compressed != nil) != (c.percent < 100) {
			t.Errorf("%s: the decoded command differs: %v", name, err)
		}
		if Describe(got) != Describe(plain) || MayBeLong(got) != MayBeLong(plain) ||
			MayCompact(got) {
			t.Errorf("%s: the compressed command is classified differently", name)
		}
	}
}

func TestBlockHoldsTheDominantValue(t *testing.T) {
	value := podLike(12000)
	ops := []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: putOfValue(value)}}}
	for name, c := range map[string]struct {
		req      proto.Message
		dominant bool
	}{
		"put":            {&pb.PutRequest{Key: []byte("k"), Value: value, Lease: 7}, true},
		"success branch": {&pb.TxnRequest{Success: ops}, true},
		"failure branch": {&pb.TxnRequest{Failure: ops}, true},
		"two values":     {&pb.TxnRequest{Success: ops, Failure: ops}, false},
	} {
		want := encodeForRoot(t, c.req)
		read, err := NewReader().Read(Compress(slices.Clone(want)))
		if err != nil {
			t.Fatal(name, err)
		}
		if c.dominant {
			want = value
		}
		got, err := s2.Decode(nil, read.Block.Compressed)
		if err != nil || !bytes.Equal(got, want) || !bytes.Equal(read.Block.Content, want) {
			t.Errorf("%s: the block has %d bytes, want %d: %v", name, len(got), len(want), err)
		}
	}
}

// goldenCompressedValue is a put of 12 bytes to the key "k", with only the value in the block.
const goldenCompressedValue = "\xda\x7d\x12" + "\x06\x0c\x00v\x2a\x01\x00" +
	"\x07\x22\x13\x0a\x01k\x12\x0c" + "\x02\x18\x07"

// goldenCompressed is a put of 12 bytes to the key "k", all of it in the block.
const goldenCompressed = "\xda\x7d\x10\x0d\x13\x1c\x22\x11\x0a\x01k\x12\x0cv\x2a\x01\x00\x00\x00"

func TestCompressedBytes(t *testing.T) {
	for _, golden := range []string{goldenCompressed, goldenCompressedValue} {
		c, err := NewReader().Read([]byte(golden))
		if err != nil || string(c.Request.Put.Value) != "vvvvvvvvvvvv" {
			t.Errorf("%x: got %+v, %v", golden, c, err)
		}
	}
}

func TestMalformedCompressedCommands(t *testing.T) {
	block := func(req proto.Message) []byte { return s2.Encode(nil, encodeForRoot(t, req)) }
	valid := wrapBlock(block(putOfValue(podLike(5000))), 0)
	for name, command := range map[string][]byte{
		"only the tag":    []byte(compressedTag),
		"no block":        wrapBlock(nil, 0),
		"truncated":       valid[:len(valid)-1],
		"trailing bytes":  append(slices.Clone(valid), 0),
		"truncated head":  []byte(compressedTag + "\x04\x01\x00\x05a"),
		"corrupt block":   wrapBlock([]byte("\x10\xff\xff"), 100),
		"above the size":  wrapBlock(block(putOfValue(make([]byte, maxExpandedBytes))), 64<<10),
		"above the ratio": wrapBlock(block(putOfValue(make([]byte, 10000))), 2000),
		"nested":          wrapBlock(s2.Encode(nil, valid), 0),
		"compaction":      wrapBlock(block(&pb.CompactionRequest{Revision: 1}), 0),
	} {
		if _, err := NewReader().Read(command); !errors.Is(err, ErrInvalidRequest) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// FuzzCompress uses its input both as a command from the log and as a value.
func FuzzCompress(f *testing.F) {
	f.Add([]byte(goldenCompressed))
	f.Add([]byte(goldenCompressedValue))
	f.Add(podLike(300))
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := Expand(data); err == nil && len(got) > maxExpansion*len(data) {
			t.Errorf("%d bytes expand to %d", len(data), len(got))
		}
		plain := encodeForRoot(t, putOfValue(data))
		got, err := Expand(Compress(slices.Clone(plain)))
		if err != nil || !bytes.Equal(got, plain) {
			t.Errorf("the round trip changed the command: %v", err)
		}
	})
}

func BenchmarkCompress(b *testing.B) {
	for name, value := range map[string][]byte{"pod": podLike(12000), "random": randomBytes(12000)} {
		plain := encodeForRoot(b, putOfValue(value))
		scratch := slices.Clone(plain)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				Compress(append(scratch[:0], plain...))
			}
		})
	}
	compressed := Compress(encodeForRoot(b, putOfValue(podLike(12000))))
	b.Run("expand", func(b *testing.B) {
		for b.Loop() {
			_, _ = Expand(compressed)
		}
	})
}
