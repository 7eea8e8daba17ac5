package recovery

import (
	"testing"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

func TestFirstIndex(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	micros := group.Index(now.UnixMicro())
	for _, c := range []struct {
		highest, want group.Index
		now           time.Time
	}{
		{7, micros, now},
		{micros - 1, micros, now},
		{micros, micros + clockWrongBump, now},
		{7, 7 + clockWrongBump, time.Unix(60, 0)}, // the clock was never set
	} {
		if got, ok := firstIndex(c.highest, c.now); got != c.want || ok != (got == micros) {
			t.Errorf("after %d at %v: %d, %v; want %d", c.highest, c.now, got, ok, c.want)
		}
	}
}
