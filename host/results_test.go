package host_test

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
)

// register stores the last command, or rejects commands with the code in refuse.
type register struct {
	value   []byte
	refuse  codes.Code
	applied int
}

func (d *register) Apply(command []byte) ([]byte, error) {
	if d.applied++; d.refuse != codes.OK {
		return nil, status.Error(d.refuse, "rejected")
	}
	d.value = append([]byte(nil), command...)
	return d.value, nil
}
func (d *register) Snapshot(w io.Writer) error { _, err := w.Write(d.value); return err }
func (d *register) Restore(r io.Reader) (err error) {
	d.value, err = io.ReadAll(r)
	return err
}

// TestLargeCommandsOfClients checks that clients have the same size limit as Member.Propose, and
// that larger commands fail immediately.
func TestLargeCommandsOfClients(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.state = func(string) host.State { return host.InMemory(&register{}) }
	g.start("a", host.Config{Bootstrap: true})
	c := g.dial("a")
	large := make([]byte, 10<<20)
	if result, err := c.Propose(within(t), large); err != nil || len(result) != len(large) {
		t.Errorf("a command of 10 MiB: a result of %d bytes, %v", len(result), err)
	}
	for _, size := range []int{16<<20 + 1, 20 << 20} {
		ctx := within(t)
		_, err := c.Propose(ctx, make([]byte, size))
		if err == nil || errors.Is(err, hostclient.ErrUnknown) || ctx.Err() != nil {
			t.Errorf("a command of %d bytes: %v (%v)", size, err, ctx.Err())
		}
	}
}

// TestRejectionsAreNotRetried checks that the client returns an error from Apply as it is, even if
// its code normally means overload or unavailability.
func TestRejectionsAreNotRetried(t *testing.T) {
	for _, code := range []codes.Code{codes.ResourceExhausted, codes.Unavailable} {
		d := &register{refuse: code}
		g := newGroup(t)
		g.state = func(string) host.State { return host.InMemory(d) }
		a := g.start("a", host.Config{Bootstrap: true})
		ctx := within(t)
		_, err := g.dial("a").Propose(ctx, []byte("sock"))
		if status.Code(err) != code || errors.Is(err, hostclient.ErrUnknown) || ctx.Err() != nil {
			t.Errorf("%v: %v", code, err)
		}
		if err := a.Read(ctx, func() {
			if d.applied != 1 {
				t.Errorf("%v: applied %d times", code, d.applied)
			}
		}); err != nil {
			t.Error(err)
		}
	}
}
