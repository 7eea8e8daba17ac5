package client

import (
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
)

// FuzzParsers covers endpoints, and the fields that memberspb and keyspb add to etcd's messages.
func FuzzParsers(f *testing.F) {
	s, add := new(pb.StatusResponse), new(pb.MemberAddRequest)
	memberspb.SetDisconnected(s, []uint64{1, 1 << 63})
	memberspb.SetAddedName(add, "a")
	f.Add(string(s.ProtoReflect().GetUnknown()) + string(add.ProtoReflect().GetUnknown()))
	for _, seed := range []string{
		"a:1", "https://[::1]:2379/", "unix://a/b",
		string(keyspb.AppendAttribution(nil, &keyspb.Attribution{})),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parseTarget(text); err == nil && got.network == "tcp" {
			if again, err := ParseEndpoint(got.address); err != nil || again != got.address {
				t.Errorf("%q became %q, and then %q, %v", text, got.address, again, err)
			}
		}
		s, member, add := new(pb.StatusResponse), new(pb.Member), new(pb.MemberAddRequest)
		watch := new(pb.WatchCreateRequest)
		for _, m := range []proto.Message{s, member, add, watch} {
			m.ProtoReflect().SetUnknown([]byte(text))
		}
		again := new(pb.StatusResponse)
		ids, name := memberspb.DisconnectedOf(s), memberspb.AddedName(add)
		memberspb.SetDisconnected(again, ids)
		if !slices.Equal(memberspb.DisconnectedOf(again), ids) || !strings.Contains(text, name) {
			t.Errorf("%x is parsed as members %v and name %q", text, ids, name)
		}
		// A field is found after any other well-formed fields.
		memberspb.SetLearns(member)
		memberspb.SetAddsMachine(add)
		keyspb.RequestAttribution(watch)
		found := []bool{
			memberspb.Learns(member), memberspb.AddsMachine(add), keyspb.RequestsAttribution(watch),
		}
		if proto.Unmarshal([]byte(text), again) == nil && slices.Contains(found, false) {
			t.Errorf("fields found after %x: %v", text, found)
		}
	})
}
