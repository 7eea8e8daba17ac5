package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// TestBehindAProxy uses a reverse proxy built on Go's http.Transport, like Traefik, which
// multiplexes all requests onto one HTTP/2 connection: unary calls, a watch, REST requests and
// server-sent events.
func TestBehindAProxy(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) { testBehindAProxy(t, scheme) })
	}
}

func testBehindAProxy(t *testing.T, scheme string) {
	s := startServed(t, scheme, "--auto-tls="+strconv.FormatBool(scheme == "https"))
	proxy, connections := newProxy(t, &url.URL{Scheme: scheme, Host: s.client})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{proxy}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	changes := client.Watch(ctx, "k", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if r := <-changes; !r.Created {
		t.Fatalf("%+v", r)
	}
	events, err := http.Get(proxy + "/kv/k?prefix&watch")
	if err != nil {
		t.Fatal(err)
	}
	defer events.Body.Close()
	const clients, each = 5, 10
	var wait sync.WaitGroup
	for c := range clients {
		wait.Go(func() {
			for i := range each {
				key, value := fmt.Sprintf("k/%d/%d", c, i), strings.Repeat("v", i*1000)
				if _, err := client.Put(ctx, key, value); err != nil {
					t.Error(err)
					return
				}
				if status, got := httpDo(t, "GET", proxy+"/kv/"+key, ""); status != 200 ||
					got != value {
					t.Errorf("%s: %d, %d bytes", key, status, len(got))
				}
			}
		})
	}
	wait.Wait()
	for seen := 0; seen < clients*each; {
		r, ok := <-changes
		if !ok || r.Err() != nil {
			t.Fatalf("the watch ended after %d changes: %v", seen, r.Err())
		}
		seen += len(r.Events)
	}
	for seen, lines := 0, bufio.NewReader(events.Body); seen < clients*each; {
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("the events ended after %d: %v", seen, err)
		}
		if strings.HasPrefix(line, "event: put") {
			seen++
		}
	}
	if n := connections(); n != 1 {
		t.Errorf("%d connections to the member, want one", n)
	}
}

// newProxy starts a reverse proxy. It returns the proxy's URL and a function that counts its
// connections to the member.
func newProxy(t *testing.T, member *url.URL) (address string, connections func() int64) {
	var dials atomic.Int64
	onlyHTTP2, both := new(http.Protocols), new(http.Protocols)
	onlyHTTP2.SetHTTP2(true)
	onlyHTTP2.SetUnencryptedHTTP2(true)
	both.SetHTTP1(true)
	both.SetUnencryptedHTTP2(true)
	transport := &http.Transport{
		Protocols:       onlyHTTP2,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // its own certificate
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}
	t.Cleanup(transport.CloseIdleConnections)
	p := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(member) },
		Transport: transport, ErrorLog: log.New(io.Discard, "", 0),
	})
	p.Config.Protocols = both
	p.Start()
	t.Cleanup(func() { p.CloseClientConnections(); p.Close() })
	return p.URL, dials.Load
}
