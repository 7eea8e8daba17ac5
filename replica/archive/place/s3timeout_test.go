package place

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestStalledRequestIsRepeated uses a server that offers HTTP/2, and hangs in one request.
func TestStalledRequestIsRepeated(t *testing.T) {
	timeout := stallTimeout
	t.Cleanup(func() { stallTimeout = timeout })
	stallTimeout = 500 * time.Millisecond
	data := make([]byte, 16<<20) // more than the socket buffers hold
	for phase, begin := range map[string]func(http.ResponseWriter, *http.Request){
		"PUT body": func(http.ResponseWriter, *http.Request) {},
		"PUT response": func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
		},
		"GET response": func(http.ResponseWriter, *http.Request) {},
		"GET body": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, "first bytes")
			w.(http.Flusher).Flush()
		},
	} {
		t.Run(phase, func(t *testing.T) {
			var stalled atomic.Value // the address of the client's connection
			var certificate []byte
			_, place := startBucket(t, func(bucket http.Handler) *httptest.Server {
				server := httptest.NewUnstartedServer(http.HandlerFunc(
					func(w http.ResponseWriter, r *http.Request) {
						if strings.HasPrefix(phase, r.Method) {
							stalled.CompareAndSwap(nil, r.RemoteAddr)
						}
						if stalled.Load() != r.RemoteAddr {
							bucket.ServeHTTP(w, r)
							return
						}
						begin(w, r)
						<-t.Context().Done()
					}))
				server.EnableHTTP2 = true
				server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
				server.StartTLS()
				certificate = server.Certificate().Raw
				return server
			})
			bundle := filepath.Join(t.TempDir(), "ca.crt")
			t.Setenv("AWS_CA_BUNDLE", bundle)
			replaceFile(t, bundle,
				string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})))
			s := mustOpen(t, place)
			must(t, s.Put(t.Context(), "x", data))
			got, err := s.Read(t.Context(), "x")
			if err != nil || !bytes.Equal(got, data) || stalled.Load() == nil {
				t.Errorf("got %d bytes and %v; stalled: %v", len(got), err, stalled.Load())
			}
		})
	}
}
