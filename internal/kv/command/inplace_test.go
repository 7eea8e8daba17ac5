package command

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// FuzzInPlace checks that in-place decoding matches the protobuf library, regardless of what the
// Reader decoded before.
func FuzzInPlace(f *testing.F) {
	header := &pb.RequestHeader{Username: "somebody", AuthRevision: 7}
	put := &pb.RequestOp{
		Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: 7},
		},
	}
	get := &pb.RequestOp{
		Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{
				Key: []byte("k"), RangeEnd: []byte("l"), Limit: 3, Revision: 4, Serializable: true,
				KeysOnly: true, CountOnly: true,
			},
		},
	}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{}}}
	var compares []*pb.Compare
	for _, c := range []*pb.Compare{
		{TargetUnion: &pb.Compare_Version{Version: -1}},
		{TargetUnion: &pb.Compare_CreateRevision{CreateRevision: 2}},
		{TargetUnion: &pb.Compare_ModRevision{ModRevision: 3}},
		{TargetUnion: &pb.Compare_Value{Value: []byte("v")}}, {TargetUnion: &pb.Compare_Lease{}},
		{},
	} {
		c.Result, c.Target, c.Key, c.RangeEnd = pb.Compare_LESS, pb.Compare_MOD, []byte("k"),
			[]byte("l")
		compares = append(compares, c)
	}
	for _, c := range []struct {
		req     proto.Message
		inPlace bool
	}{
		{&pb.PutRequest{}, true}, {&pb.PutRequest{Key: []byte("k")}, true},
		{
			&pb.PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: -5, PrevKv: true}, true,
		},
		{&pb.PutRequest{Key: []byte("k"), IgnoreValue: true, IgnoreLease: true}, true},
		{&pb.TxnRequest{}, true},
		{&pb.TxnRequest{Success: []*pb.RequestOp{put}}, true},
		{
			&pb.TxnRequest{
				Compare: compares, Success: []*pb.RequestOp{put, get},
				Failure: []*pb.RequestOp{get},
			}, true,
		},
		{&pb.TxnRequest{Success: []*pb.RequestOp{put, nested}}, false},
		{&pb.DeleteRangeRequest{Key: []byte("k")}, false},
	} {
		for _, by := range []*pb.RequestHeader{nil, header} {
			b, err := EncodeAs(c.req, nil, by, nil)
			if err != nil {
				f.Fatal(err)
			}
			if req, _ := NewReader().inPlace(b); (req != nil) != c.inPlace {
				f.Errorf("%v: read in place: %v, want %v", c.req, !c.inPlace, c.inPlace)
			}
			f.Add(b)
			f.Add(append(b, b...))
			f.Add(append(b, 0x08, 1)) // with an ID
		}
	}
	f.Fuzz(func(t *testing.T, command []byte) {
		r := NewReader()
		for _, before := range []proto.Message{
			&pb.PutRequest{Key: []byte("before"), Value: []byte("before"), Lease: 1},
			&pb.TxnRequest{Success: []*pb.RequestOp{put}, Compare: compares[:1]},
		} {
			b, err := EncodeAs(before, nil, header, nil)
			if req, _ := r.inPlace(b); err != nil || req == nil {
				t.Fatal(err)
			}
		}
		mayBeLong := MayBeLong(command)
		command, err := Expand(command)
		if err != nil {
			return // Read rejects the command before it decodes anything
		}
		got, source := r.inPlace(command)
		var want pb.InternalRaftRequest
		err = proto.Unmarshal(command, &want)
		if err == nil && !OperationOf(&want).IsQuick() && !mayBeLong {
			t.Errorf("%x was misclassified as a single-key command: %v", command, &want)
		}
		if got == nil {
			return
		}
		if err != nil {
			t.Fatalf("%x: decoded in place, but protobuf returns %v", command, err)
		}
		if ext, err := ExtensionOf(&want); err != nil || string(ext.Attribution) != string(source) {
			t.Errorf("%x: attribution %x, want %x: %v", command, source, ext.Attribution, err)
		} else if source != nil {
			SetExtension(&want, ext) // drops the attribution, which is returned separately
		}
		if !proto.Equal(got, &want) {
			t.Errorf("%x: got %v, want %v", command, got, &want)
		}
	})
}

// TestEncodeAs checks that a command decodes to the same message whether or not the client's
// original encoding was reused.
func TestEncodeAs(t *testing.T) {
	for _, req := range []proto.Message{
		put("k", "v"), &pb.DeleteRangeRequest{Key: []byte("k"), PrevKv: true},
		&pb.TxnRequest{Success: []*pb.RequestOp{opPut(put("k", "v"))}},
		&pb.LeaseGrantRequest{ID: 1, TTL: 2}, &pb.LeaseRevokeRequest{ID: 1},
		&pb.CompactionRequest{Revision: 3}, &pb.RangeRequest{Key: []byte("k")},
	} {
		wire, err := proto.Marshal(req)
		if err != nil {
			t.Fatal(err)
		}
		for _, by := range []*pb.RequestHeader{nil, {Username: "somebody", AuthRevision: 1 << 40}} {
			want := Of(req)
			want.Header = by
			for _, as := range [][]byte{nil, wire} {
				b, err := EncodeAs(req, as, by, nil)
				var got pb.InternalRaftRequest
				if err != nil || proto.Unmarshal(b, &got) != nil || !proto.Equal(&got, want) {
					t.Errorf("%T sent as %x: %v, %v, want %v", req, as, &got, err, want)
				}
			}
		}
	}
}

// FuzzDecode checks that Decode matches proto.Unmarshal.
func FuzzDecode(f *testing.F) {
	for _, get := range []*pb.RangeRequest{
		{}, {Key: []byte("k"), Serializable: true},
		{
			Key: []byte("k"), RangeEnd: []byte("l"), Limit: -1, Revision: 4, KeysOnly: true,
			CountOnly: true,
		},
		{Key: []byte("k"), SortOrder: pb.RangeRequest_DESCEND, MinModRevision: 5},
	} {
		b, err := proto.Marshal(get)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(append(b, b...))
	}
	for _, req := range []proto.Message{
		put("k", "v"), &pb.TxnRequest{Success: []*pb.RequestOp{opPut(put("k", "v"))}},
		&pb.LeaseKeepAliveRequest{ID: -4}, &pb.LeaseGrantRequest{TTL: 1, ID: 2},
	} {
		b, err := proto.Marshal(req)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, wire []byte) {
		for _, got := range []proto.Message{
			new(pb.PutRequest), new(pb.TxnRequest), new(pb.RangeRequest),
			new(pb.DeleteRangeRequest), new(pb.LeaseKeepAliveRequest),
		} {
			want := got.ProtoReflect().New().Interface()
			err, wantErr := Decode(wire, got), proto.Unmarshal(wire, want)
			if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
				t.Errorf("%x: decoded as %v, %v, want %v, %v", wire, got, err, want, wantErr)
			}
		}
	})
}
