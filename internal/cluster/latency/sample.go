package latency

import (
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// StageSample describes a member during one traffic.Interval. Its JSON form is part of the peer
// protocol. Durations are in milliseconds.
type StageSample struct {
	// Start is Unix time.
	Start int64 `json:"start"`
	// Leader is the last leader that the member knew in the interval, or 0.
	Leader group.MemberID `json:"leader"`
	// Election covers the times at which the member had lost its leader, or learned of a new term.
	Election traffic.Span `json:"elections,omitzero"`
	Learner  bool         `json:"learner,omitempty"`
	Sync     StageTime    `json:"sync,omitzero"`
	Apply    StageTime    `json:"apply,omitzero"`
	Links    []LinkTiming `json:"links"`
	// Pause is the longest pause that was noticed in the interval.
	Pause Pause `json:"pause,omitzero"`
}

// StageTime sums the operations of one stage.
type StageTime struct {
	Count float32 `json:"count"`
	Total float32 `json:"total"`
}

// Add includes further operations.
func (t *StageTime) Add(other StageTime) {
	t.Count += other.Count
	t.Total += other.Total
}

func (t StageTime) mean() float64 { return float64(t.Total / max(t.Count, 1)) }

// LinkTiming describes the link to one peer.
type LinkTiming struct {
	Peer    group.MemberID `json:"peer"`
	Learner bool           `json:"learner,omitempty"`
	// Connected is set if the peer was connected at any time in the interval.
	Connected bool `json:"connected,omitempty"`
	// RoundTrip has a value for each second in which the round-trip time was known. Best is the
	// shortest one since the member's start, and Peak the longest one in the interval.
	RoundTrip StageTime `json:"round_trip,omitzero"`
	Best      float32   `json:"best,omitempty"`
	Peak      float32   `json:"peak,omitempty"`
}
