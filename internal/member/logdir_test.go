package member

import (
	"errors"
	"testing"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// TestLogDir checks that --wal-dir holds the Raft log, even inside the data directory.
func TestLogDir(t *testing.T) {
	for _, dir := range []string{"fast", "data/wal"} {
		l := &live{t: t}
		listener, url := l.listen()
		cfg := l.config(listener)
		cfg.InitialCluster, cfg.LogDir = map[string][]string{cfg.Name: {url}}, dir
		m := l.open(cfg)
		<-m.Ready()
		m.mustPut(t, "k", "1")
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		if names, err := cfg.FS.List(dir + "/log"); err != nil || len(names) == 0 {
			t.Errorf("%s has %v, %v", dir, names, err)
		}
		_, err := l.restart(m, func(c *Config) { c.LogDir = "" })
		if !errors.Is(err, datadir.ErrLogElsewhere) {
			t.Errorf("without LogDir: %v", err)
		}
		if m, err = l.restart(m, nil); err != nil {
			t.Fatal(err)
		}
		<-m.Ready()
		if got := m.value(t); got != "1" {
			t.Errorf("the key is %q", got)
		}
	}
}
