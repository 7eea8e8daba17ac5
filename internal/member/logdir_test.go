package member_test

import (
	"errors"
	"testing"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestLogDir checks that --wal-dir holds the Raft log, even inside the data directory.
func TestLogDir(t *testing.T) {
	for _, dir := range []string{"fast", "data/wal"} {
		l := membertest.NewCluster(t)
		listener, url := l.Listen()
		cfg := l.Config(listener)
		cfg.InitialCluster, cfg.LogDir = map[string][]string{cfg.Name: {url}}, dir
		m := l.Open(cfg)
		<-m.Ready()
		m.MustPut(t, "k", "1")
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		if names, err := cfg.FS.List(dir + "/log"); err != nil || len(names) == 0 {
			t.Errorf("%s has %v, %v", dir, names, err)
		}
		_, err := l.Restart(m, func(c *member.Config) { c.LogDir = "" })
		if !errors.Is(err, datadir.ErrLogElsewhere) {
			t.Errorf("without LogDir: %v", err)
		}
		if m, err = l.Restart(m, nil); err != nil {
			t.Fatal(err)
		}
		<-m.Ready()
		if got := m.Value(t); got != "1" {
			t.Errorf("the key is %q", got)
		}
	}
}
