package attribution

import (
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

var testTime = time.UnixMilli(1798266907547)

func TestEncoding(t *testing.T) {
	const at = `{"time":"2026-12-26T06:35:07.547Z",`
	long := strings.Repeat("n", maxNameBytes-1)
	for _, c := range []struct {
		source Source
		want   string
	}{
		{Source{Cause: LeaseExpired}, `"address":"internal","cause":"lease_expired"}`},
		{Source{Client: auth.Client{API: auth.Embedded}}, `"address":"embedded"}`},
		{Source{Client: auth.NewClient(auth.GRPC, "@", "")}, `"address":"unix"}`},
		{
			Source{User: "ada", Client: auth.NewClient(auth.REST, "10.0.0.7:5123", "ignored")},
			`"user":"ada","address":"10.0.0.7:5123"}`,
		},
		{
			Source{Client: auth.NewClient(auth.GRPC, "[fd00::1]:9", "app"), Cause: LeaseRevoked},
			`"certificate":"app","address":"[fd00::1]:9","cause":"lease_revoked"}`,
		},
		{Source{User: long + "é"}, `"user":"` + long + "\uFFFD" + `...","address":"internal"}`},
	} {
		c.source.Time = testTime
		got, err := json.Marshal(Decode(string(Append(nil, &c.source))))
		if err != nil || string(got) != at+c.want {
			t.Errorf("got %s, %v, want %s", got, err, at+c.want)
		}
	}
}

func TestGoldenBytes(t *testing.T) {
	b := Append(nil, &Source{
		Time: testTime, User: "ada", Client: auth.NewClient(auth.GRPC, "10.0.0.7:5123", ""),
	})
	if got, want := hex.EncodeToString(b), "039bd7bd88ab340a0000071403616461"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for n := range len(b) - len("ada") {
		if Valid(b[:n]) || Decode(string(b[:n])) != nil {
			t.Errorf("accepted the first %d bytes", n)
		}
	}
}

// FuzzDecode checks that every valid encoding can be sent to a client.
func FuzzDecode(f *testing.F) {
	f.Add(Append(nil, &Source{Time: testTime, User: "\xff"}))
	f.Add([]byte{0x1f, 1})
	f.Add([]byte{0x04, 1, 2})
	f.Fuzz(func(t *testing.T, b []byte) {
		a := Decode(string(b))
		if _, err := proto.Marshal(a); err != nil || (a != nil) != Valid(b) {
			t.Errorf("%x: %v, %v", b, a, err)
		}
	})
}
