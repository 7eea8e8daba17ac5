package sizing

import (
	"runtime/debug"
	"strings"
	"testing"
)

const mib = 1 << 20

// TestLimitsLeaveMemoryForTheIndex checks that full caches and buffers alone cause no pressure.
func TestLimitsLeaveMemoryForTheIndex(t *testing.T) {
	for total := int64(MinBytes); total <= 1<<40; total += total / 2 {
		l := LimitsFor(total, 1536<<10)
		full := l.ValueCacheBytes + l.BlockCacheBytes + l.WatchCacheBytes + l.WriteBufferBytes
		if full >= l.UsableBytes/2 || l.UsableBytes > total-16*mib ||
			l.WriteBufferBytes < 2*l.MemTableBytes || l.QueueBytes < 4*mib || l.SnapshotSends < 1 {
			t.Errorf("%d bytes: %+v", total, l)
		}
	}
}

func TestLimitsWithoutABudgetFollowGOMEMLIMIT(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(960 * mib))
	l := LimitsFor(0, mib)
	if l.RequestBytes != 120*mib || l.ResponseBytes != 320*mib || l.Connections != 0 {
		t.Errorf("got %+v", l)
	}
	if got := LimitsFor(0, 100*mib); got.RequestBytes < 400*mib {
		t.Errorf("the largest request does not fit into %+v", got)
	}
}

func TestCheck(t *testing.T) {
	if Check(0, 100*mib) != nil || Check(MinBytes, 2*mib) != nil {
		t.Error("a valid budget was rejected")
	}
	for want, err := range map[string]error{
		"at least 64MiB": Check(MinBytes-1, mib), "at least 320MiB": Check(128*mib, 10*mib),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
