// Command counter counts its commands on disk. It uses only the API of release 8451e20, so that it
// can be built with every release of package host.
package main

import (
	"context"
	"flag"
	"log"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/kvorum/kvorum/host"
)

func main() {
	key := []byte("count")
	state := host.OnDisk(func(b *host.Batch, _ []byte) ([]byte, error) {
		n, _ := strconv.Atoi(string(b.Get(key))) // 0 at first
		next := []byte(strconv.Itoa(n + 1))
		b.Set(key, next)
		return next, nil
	})
	cfg := host.Config{State: state}
	cfg.Limits.SegmentBytes = 1 << 20
	cfg.AddFlags(flag.CommandLine)
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	m, err := host.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	select {
	case <-ctx.Done():
	case <-m.Done():
	}
	if err := m.Close(); err != nil {
		log.Fatal(err)
	}
}
