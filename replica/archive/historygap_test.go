package archive

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestMissingPointErrorCoversAllHistories(t *testing.T) {
	var c Catalog
	for _, n := range []int64{10, 20, 30} {
		m := Mark{Index: 1, Label: uint64(n), Time: time.Unix(n, 0)}
		c.Histories = append(c.Histories, &History{Bases: []Base{{Mark: m}}, Until: m})
	}
	for n, want := range map[int64]string{
		5:  "begins at 1970-01-01T00:00:10",
		15: "(revision 10) and 1970-01-01T00:00:20",
		25: "(revision 20) and 1970-01-01T00:00:30",
		35: "ends at 1970-01-01T00:00:30",
	} {
		for _, p := range []Point{{Time: time.Unix(n, 0)}, {Label: uint64(n)}} {
			_, _, err := c.SizeOf(p)
			if !errors.Is(err, ErrNoSuchState) || !strings.Contains(err.Error(), want) {
				t.Errorf("state %s: got %v, want %q", p, err, want)
			}
		}
	}
}
