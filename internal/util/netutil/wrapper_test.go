package netutil

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
)

type halfCloser struct {
	net.Conn
	closed bool
}

func (c *halfCloser) CloseWrite() error {
	c.closed = true
	return nil
}

func TestWrapperKeepsLayers(t *testing.T) {
	socket := new(halfCloser)
	plain := Wrapper{Wrapper{socket}}
	if err := CloseWrite(plain); err != nil || !socket.closed {
		t.Errorf("the socket was not half-closed: %v", err)
	}
	if err := CloseWrite(Wrapper{}); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("CloseWrite without support returned %v", err)
	}
	secure := tls.Server(plain, nil)
	if found, _ := Find[*tls.Conn](Wrapper{secure}); found != secure {
		t.Error("the TLS layer was not found")
	}
	if _, found := Find[*tls.Conn](plain); found {
		t.Error("a plaintext connection has a TLS layer")
	}
	if got := Socket(Wrapper{secure}); got != socket {
		t.Errorf("the socket is a %T", got)
	}
}
