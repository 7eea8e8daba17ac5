package agent

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster"
)

// open returns both ends of a connection to address.
func open(n *network, address string) (near, far net.Conn, err error) {
	near, far = net.Pipe()
	near, err = n.dial(address, func() (net.Conn, error) { return near, nil })
	return near, far, err
}

func TestCutClosesOnlyItsLinkUntilItIsRestored(t *testing.T) {
	var n network
	_, cut, _ := open(&n, "a")
	_, _, _ = open(&n, "b")
	n.set(devcluster.Order{Links: []devcluster.Link{{Name: "node1", Address: "a"}}})
	if _, err := cut.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || len(n.open) != 1 {
		t.Errorf("got %v, with %d open connections", err, len(n.open))
	}
	_, err := n.dial("a", func() (net.Conn, error) { return nil, syscall.ECONNREFUSED })
	if !errors.Is(err, errCut) {
		t.Errorf("the exit of a peer is visible over a cut link: %v", err)
	}
	n.set(devcluster.Order{})
	if _, _, err := open(&n, "a"); err != nil {
		t.Error(err)
	}
}

func TestSlowLinkDelaysEachWriteOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		near, far, _ := open(&n, "a")
		n.set(devcluster.Order{Links: []devcluster.Link{{Address: "a", Delay: time.Second}}})
		defer near.Close()
		began, buffer := time.Now(), make([]byte, 1)
		for _, buffer[0] = range []byte("abc") {
			_, _ = near.Write(buffer)
		}
		got := make([]byte, 3)
		_, err := io.ReadFull(far, got)
		if took := time.Since(began); err != nil || string(got) != "abc" || took != time.Second {
			t.Errorf("got %q and %v after %v", got, err, took)
		}
	})
}

func TestSlowLinkDelaysEachReplyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		near, far, _ := open(&n, "a")
		defer near.Close()
		n.set(devcluster.Order{ReplyDelays: map[string]time.Duration{"a": time.Second}})
		for range 2 { // the second time after a deadline has passed
			go func() {
				for _, reply := range []string{"a", "bc", "d"} {
					_, _ = far.Write([]byte(reply))
				}
			}()
			began, got := time.Now(), make([]byte, 4)
			_ = near.SetReadDeadline(began.Add(time.Minute))
			_, err := io.ReadFull(near, got)
			took := time.Since(began)
			if err != nil || string(got) != "abcd" || took != time.Second {
				t.Errorf("got %q and %v after %v", got, err, took)
			}
			if _, err := near.Read(got); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
		}
	})
}
