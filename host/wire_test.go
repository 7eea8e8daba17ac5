package host_test

import (
	"bytes"
	"encoding/hex"
	"regexp"
	"testing"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host"
)

// raw is a codec that passes messages through as bytes.
type raw struct{}

func (raw) Name() string                  { return "proto" }
func (raw) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }
func (raw) Unmarshal(b []byte, v any) error {
	*v.(*[]byte) = bytes.Clone(b)
	return nil
}

// TestRaftAdminGoldenSession checks the wire format of every method against that of the original
// service. Variable parts are matched by patterns.
func TestRaftAdminGoldenSession(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	a := g.start("a", host.Config{Bootstrap: true})
	g.start("b", host.Config{})
	g.start("c", host.Config{})
	if err := a.WaitReady(within(t)); err != nil {
		t.Fatal(err)
	}
	conn := g.grpcConn("passthrough:///a:1")
	call := func(method string, request []byte) (answer []byte) {
		t.Helper()
		err := conn.Invoke(within(t), "/RaftAdmin/"+method, &request, &answer,
			grpc.ForceCodec(raw{}))
		if err != nil {
			t.Fatalf("%s: %v", method, err)
		}
		return answer
	}
	matches := func(method, pattern string, answer []byte) {
		t.Helper()
		text := hex.EncodeToString(answer)
		if !regexp.MustCompile("^(" + pattern + ")$").MatchString(text) {
			t.Errorf("%s returned %s, want %s", method, text, pattern)
		}
	}
	const (
		number = "([89a-f].)*[0-7]."
		token  = "0a28(3[0-9]|6[1-6]){40}" // Future{operation_token}
		done   = "10" + number             // AwaitResponse{index}
		failed = "0a.*"                    // AwaitResponse{error}
	)
	for _, c := range []struct{ method, request, answer, result string }{
		{"State", "", "0802", ""},
		{"Leader", "", "0a03613a31", ""},
		{"AppliedIndex", "", "08" + number, ""},
		{"LastIndex", "", "08" + number, ""},
		{"LastContact", "", "(08" + number + ")?", ""},
		{"GetConfiguration", "", "0a08" + "120161" + "1a03613a31", ""},
		{"Stats", "", "(0a.*)+", ""},
		{"ApplyLog", "0a0137", token, done}, // the command 7
		{"ApplyLog", "0a0178", token, failed},
		{"Barrier", "", token, "(" + done + ")?"},
		{"VerifyLeader", "", token, "(" + done + ")?"},
		{"Snapshot", "", token, "(" + done + ")?"},
		{"AddNonvoter", "0a0162" + "1203623a31", token, done},
		{"DemoteVoter", "0a0162", token, done},
		{"RemoveServer", "0a0162", token, done},
		{"AddVoter", "0a0163" + "1203633a31" + "1801", token, failed}, // with a stale index
		{"LeadershipTransferToServer", "0a0178" + "1203783a31", token, failed},
		{"LeadershipTransfer", "", token, failed}, // no other voter
	} {
		request, err := hex.DecodeString(c.request)
		if err != nil {
			t.Fatal(err)
		}
		answer := call(c.method, request)
		matches(c.method, c.answer, answer)
		if c.answer == token {
			matches(c.method+" and Await", c.result, call("Await", answer))
			matches("Forget", "", call("Forget", answer))
		}
	}
	matches("Shutdown", token, call("Shutdown", nil))
	<-a.Done()
}
