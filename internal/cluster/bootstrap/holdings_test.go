package bootstrap

import (
	"errors"
	"testing"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

func TestReplacementNeedsProof(t *testing.T) {
	upTo := func(last group.Index, id uint64) *history.History {
		return &history.History{
			Epochs: []history.Epoch{{Term: 2, First: 2, Last: last, ID: id}}, Committed: last,
		}
	}
	for name, c := range map[string]struct {
		holdings Holdings
		cluster  *history.History
		allowed  bool
	}{
		"an empty directory":              {Holdings{}, upTo(50, 7), true},
		"an old copy":                     {Holdings{upTo(20, 7), true}, upTo(50, 7), true},
		"corrupt files":                   {Holdings{upTo(20, 7), false}, upTo(50, 7), true},
		"corrupt files of an old release": {Holdings{upTo(20, 0), false}, nil, true},
		"more than the cluster has":       {Holdings{upTo(90, 7), true}, upTo(50, 7), false},
		"another installation":            {Holdings{upTo(20, 8), true}, upTo(50, 7), false},
		"another installation, corrupt":   {Holdings{upTo(20, 8), false}, upTo(50, 7), false},
		"intact files of an old release":  {Holdings{nil, true}, upTo(50, 7), false},
		"a cluster of an old release":     {Holdings{upTo(20, 7), true}, nil, false},
	} {
		if err := c.holdings.Check(c.cluster); (err == nil) != c.allowed ||
			(err != nil && !errors.Is(err, ErrUnproven)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
