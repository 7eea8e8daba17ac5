package raftadmincmd

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

// TestRequests checks that arguments fill the request's fields in order, and that the last one is
// optional.
func TestRequests(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{"add_voter b host:1 7", `id: "b" address: "host:1" previous_index: 7`},
		{"add_voter b host:1", `id: "b" address: "host:1" previous_index: 0`},
		{"add_voter b", "1 arguments are too few"},
		{"add_voter b host:1 7 8", "4 arguments are too many"},
		{"add_voter b host:1 x", `previous_index "x": expected a number`},
	} {
		words := strings.Fields(c.line)
		var got string
		var req proto.Message
		req, err := NewRequest(Methods()[words[0]], words[1:])
		if err != nil {
			got = err.Error()
		} else {
			got = Text(req.ProtoReflect())
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.line, got, c.want)
		}
	}
}

func TestEmptyArgumentsOfTheOriginalAreAccepted(t *testing.T) {
	for _, name := range []string{"apply_log", "leadership_transfer_to_server"} {
		if _, err := NewRequest(Methods()[name], []string{"x", ""}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
