package portmux

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// A response over HTTP/1.0 ends with its connection, so only a reset shows that it was cut off.
func TestCutOffResponseOverHTTP10(t *testing.T) {
	body := bytes.Repeat([]byte("x"), 4*bufferedResponseBytes)
	endings := map[string]func(*http.Server, http.ResponseWriter){
		"complete": func(*http.Server, http.ResponseWriter) {},
		"aborted":  func(*http.Server, http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"timed out": func(_ *http.Server, w http.ResponseWriter) {
			_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
			_, _ = w.Write(body)
		},
		"server closed": func(s *http.Server, _ http.ResponseWriter) { _ = s.Close() },
	}
	cert, _ := certificate(t)
	secure := &tls.Config{Certificates: []tls.Certificate{cert}}
	for _, cfg := range []Config{{}, {TLS: secure}, {TLS: secure, Protocols: OnlyHTTP}} {
		for name, end := range endings {
			t.Run(fmt.Sprint(name, " ", cfg.Protocols, " ", cfg.TLS != nil), func(t *testing.T) {
				s := new(http.Server)
				s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if (r.TLS != nil) != (cfg.TLS != nil) {
						t.Errorf("Request.TLS is %v", r.TLS)
					}
					_, _ = w.Write(body)
					end(s, w)
				})
				got, err := getOverHTTP10(t, s, cfg)
				if name == "complete" && (err != nil || !strings.HasSuffix(got, string(body))) {
					t.Errorf("got %d bytes and %v", len(got), err)
				}
				if name != "complete" && err == nil {
					t.Errorf("got %d bytes and no error", len(got))
				}
			})
		}
	}
}

// Clients of HTTP/1.0 can keep a connection open only after a response with a length.
func TestSmallResponseOverHTTP10HasLength(t *testing.T) {
	got, err := getOverHTTP10(t, &http.Server{Handler: http.NotFoundHandler()}, Config{})
	if err != nil || !strings.Contains(got, "Content-Length:") {
		t.Errorf("got %q and %v", got, err)
	}
}

func getOverHTTP10(t *testing.T, s *http.Server, cfg Config) (string, error) {
	t.Helper()
	p := split(t, cfg)
	ConfigureHTTP(s)
	go func() { _ = s.Serve(p.HTTP()) }()
	t.Cleanup(func() { s.Close() })
	conn := dial(t, p)
	if cfg.TLS != nil {
		conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	}
	if _, err := io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	return string(got), err
}
