package logical

import (
	"io"
	"net"
	"testing"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// A member resets the connection of a response over HTTP/1.0 that it has cut off.
func TestForwarderPassesOnHowAConnectionEnds(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	connect := func() (dialed, accepted net.Conn) {
		dialed, err := net.Dial("tcp", l.Addr().String())
		if err == nil {
			accepted, err = l.Accept()
		}
		if err != nil {
			t.Fatal(err)
		}
		return dialed, accepted
	}
	for _, isReset := range []bool{false, true} {
		client, fromClient := connect()
		toMember, member := connect()
		f, ended := &forwarder{env: env{ctx: t.Context()}}, make(chan struct{})
		go func() {
			defer close(ended)
			f.pipe(fromClient, toMember, "")
		}()
		if isReset {
			netutil.Reset(member)
		} else {
			member.Close()
		}
		if _, err := io.ReadAll(client); (err != nil) != isReset {
			t.Errorf("reset by the member: %t; the client got %v", isReset, err)
		}
		client.Close()
		<-ended
	}
}
