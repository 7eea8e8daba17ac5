package node

import (
	"net"
	"net/url"
	"runtime"
	"testing"
)

func TestReusePort(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("SO_REUSEPORT")
	}
	first, err := (&Config{ReusePort: true}).listenRaw(&url.URL{
		Scheme: "http", Host: "127.0.0.1:0",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	open := func(c Config) (net.Listener, error) {
		return c.listenRaw(&url.URL{Scheme: "http", Host: first.Addr().String()})
	}
	if second, err := open(Config{ReusePort: true}); err != nil {
		t.Errorf("the port cannot be shared: %v", err)
	} else {
		second.Close()
	}
	if third, err := open(Config{ReuseAddress: true}); err == nil && runtime.GOOS == "linux" {
		t.Error("bound a port that is in use")
		third.Close()
	}
}

func TestWildcardAddressConflicts(t *testing.T) {
	linux := runtime.GOOS == "linux"
	for host, want := range map[string]bool{
		"127.0.0.1:1": linux, "[::]:1": linux, "127.0.0.1:2": false, "0.0.0.0:1": false,
	} {
		c := Config{Clients: []*url.URL{
			{Scheme: "https", Host: "0.0.0.0:1"}, {Scheme: "http", Host: host},
		}}
		if err := c.checkDistinctAddresses(); (err != nil) != want {
			t.Errorf("%s: %v", host, err)
		}
	}
}
