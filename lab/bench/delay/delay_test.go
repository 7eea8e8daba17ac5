package delay

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// syncCommand makes the test executable call fsync and fdatasync on a new file.
const syncCommand = "sync"

func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == Command:
		os.Exit(Main(os.Args[2:]))
	case len(os.Args) > 2 && os.Args[1] == syncCommand:
		f, err := os.Create(os.Args[2])
		if err != nil || errors.Join(f.Sync(), unix.Fdatasync(int(f.Fd()))) != nil {
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func start(t *testing.T, config Config) *Process {
	p, err := Start(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

func loopback(t *testing.T) (net.Listener, netip.AddrPort) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l, netip.MustParseAddrPort(l.Addr().String())
}

// proxied returns the two ends of a connection through the proxy.
func proxied(t *testing.T, oneWay time.Duration) (client, server net.Conn) {
	l, to := loopback(t)
	reserved, from := loopback(t)
	_ = reserved.Close()
	start(t, Config{Routes: map[netip.AddrPort]netip.AddrPort{from: to}, OneWay: oneWay})
	client, err := net.Dial("tcp", from.String())
	if err == nil {
		server, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func TestBothDirectionsAreDelayed(t *testing.T) {
	const oneWay = 20 * time.Millisecond
	client, server := proxied(t, oneWay)
	for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
		began := time.Now()
		_, writeErr := ends[0].Write([]byte{1})
		_, readErr := ends[1].Read(make([]byte, 1))
		took, err := time.Since(began), errors.Join(writeErr, readErr)
		if err != nil || took < oneWay {
			t.Errorf("a byte arrived after %v: %v", took, err)
		}
	}
}

// TestDataAndCloseArriveInOrder sends more data than the sockets can buffer, in more writes than
// the proxy holds chunks.
func TestDataAndCloseArriveInOrder(t *testing.T) {
	client, server := proxied(t, 50*time.Millisecond)
	want := make([]byte, 16<<20)
	_, _ = rand.Read(want)
	go func() {
		defer client.Close()
		for rest := want; len(rest) > 0; rest = rest[1024:] {
			_, _ = client.Write(rest[:1024]) // An error shows as missing data.
		}
	}()
	if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, which differ from the %d sent: %v", len(got), len(want), err)
	}
}

func TestSyncsOfLaunchedProcessesAreDelayed(t *testing.T) {
	const added = 50 * time.Millisecond
	p := start(t, Config{Sync: added})
	sync := func() {
		file := filepath.Join(t.TempDir(), "file")
		if err := exec.Command(os.Args[0], syncCommand, file).Run(); err != nil {
			t.Error(err)
		}
	}
	sync() // not launched, so not counted
	began := time.Now()
	p.Launch(sync)
	took := time.Since(began)
	if stats, err := p.Stats(); err != nil || stats.Syncs != 2 || took < 2*added {
		t.Errorf("two syncs took %v: %+v, %v", took, stats, err)
	}
}
