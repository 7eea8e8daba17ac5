package netutil

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// nameServer responds with address after delay.
type nameServer struct {
	Lookups
	delay   time.Duration
	address string
}

func (s *nameServer) LookupHost(ctx context.Context, _ string) ([]string, error) {
	address := s.address
	select {
	case <-time.After(s.delay):
		return []string{address}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestRetriesOutlastASlowLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &nameServer{delay: 5 * time.Second, address: "192.0.2.1"}
		r := &Resolver{lookups: server}
		want := func(address string, after time.Duration) {
			t.Helper()
			var got []string
			began := time.Now()
			for try := 0; got == nil && try < 10; try++ {
				ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
				got, _ = r.LookupHost(ctx, "peer")
				cancel()
			}
			if len(got) != 1 || got[0] != address || time.Since(began) != after {
				t.Fatalf("got %v after %v, want %s after %v", got, time.Since(began),
					address, after)
			}
		}
		want("192.0.2.1", server.delay)
		server.address = "192.0.2.2"
		want("192.0.2.1", patience)
		time.Sleep(server.delay + maxAge)
		want("192.0.2.2", server.delay)
		server.delay, server.address = time.Millisecond, "192.0.2.3"
		want("192.0.2.3", server.delay)
	})
}

func TestDialAny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errRefused := errors.New("refused")
		dial := func(ctx context.Context, ip string) (net.Conn, error) {
			switch ip {
			case "silent":
				<-ctx.Done()
				return nil, ctx.Err()
			case "other family":
				return nil, &net.AddrError{}
			case "refusing":
				return nil, errRefused
			}
			conn, _ := net.Pipe()
			return conn, nil
		}
		began := time.Now()
		_, err := dialAny(t.Context(), []string{"refusing", "silent", "up"}, dial)
		if err != nil || time.Since(began) != nextAddressDelay {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		_, err = dialAny(t.Context(), []string{"other family", "refusing"}, dial)
		if !errors.Is(err, errRefused) {
			t.Errorf("got %v", err)
		}
	})
}
