package grpcserver

import (
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// TestStopNamesTheLastAcceptedCall stops a server whose client does not acknowledge the first
// GOAWAY. Without the second one, that client could not retry a call that it has just sent.
func TestStopNamesTheLastAcceptedCall(t *testing.T) {
	for name, last := range map[string]uint32{"idle": 0, "with an open stream": 1} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			s := NewServer(Config{})
			s.RegisterService(&echoDesc, echoServer{})
			s.start(theirs)
			c := &rawClient{t: t, s: s, nc: ours, fr: http2.NewFramer(ours, ours)}
			go func() {
				_, _ = io.WriteString(ours, http2.ClientPreface)
				_ = c.fr.WriteSettings()
				if last != 0 {
					_ = c.headers(last, "/test.Echo/Stream", false)
				}
				<-time.After(time.Second)
				go s.GracefulStop()
				synctest.Wait()
				s.RefuseCalls()
				s.AwaitFlush()
				s.Stop()
			}()
			var got []uint32
			for f, err := c.fr.ReadFrame(); err == nil; f, err = c.fr.ReadFrame() {
				if g, ok := f.(*http2.GoAwayFrame); ok {
					got = append(got, g.LastStreamID)
				}
				<-time.After(flushPollInterval)
			}
			if want := []uint32{maxWindow, last}; !slices.Equal(got, want) {
				t.Errorf("%s: got GOAWAY frames for %v, want %v", name, got, want)
			}
			<-time.After(time.Second) // fake time stops when this function returns
		})
	}
}
