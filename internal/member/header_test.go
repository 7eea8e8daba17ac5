package member_test

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

func TestHeadersNameTheLeader(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	check := func(resp interface{ GetHeader() *pb.ResponseHeader }, err error) {
		t.Helper()
		want := []byte{5 << 3, byte(membertest.FakeID)} // leader_id
		if err != nil || !bytes.Equal(resp.GetHeader().ProtoReflect().GetUnknown(), want) {
			t.Errorf("%T: got header %v, %v", resp, resp.GetHeader(), err)
		}
	}
	check(s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
	check(s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}))
}
