package inspect

import (
	"testing"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

func TestOnlyAnEntryWithoutDataMarksANewLeader(t *testing.T) {
	for want, data := range map[string][]byte{
		"entry: empty (new leader)": nil,
		"entry: no requests":        group.Batch{}.Encode(),
	} {
		line, err := new(Directory).LineOf(raftlog.Record{Type: "entry", Data: data})
		if err != nil || line.What() != want {
			t.Errorf("got %q (%v), want %q", line.What(), err, want)
		}
	}
}
