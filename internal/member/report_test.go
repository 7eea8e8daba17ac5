package member_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestCollectReports checks that a member without a valid report is listed with an error.
func TestCollectReports(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.Reports.ServeReport("echo", func(query []byte) (any, error) { return string(query), nil })
	for _, c := range []struct {
		data string
		err  error
		want string
	}{
		{data: "1", want: "1"},
		{data: "{", want: "the member's report is not valid JSON"},
		{err: status.Error(codes.Unimplemented, "an older release"),
			want: peerrpc.ErrNoReport.Error()},
		{err: errors.New("down"), want: "failed to reach the member: down"},
	} {
		s.Local.Peers = membertest.Peers{Respond: func(_ string, reply any) error {
			reply.(*wrapperspb.BytesValue).Value = []byte(c.data)
			return c.err
		}}
		all := s.Reports.CollectReports(t.Context(), "echo", []byte("a?b"))
		if len(all) != 2 || string(all[0].Data) != `"a?b"` {
			t.Fatalf("got %+v", all)
		}
		got := string(all[1].Data)
		if all[1].Err != nil {
			got += all[1].Err.Error()
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
