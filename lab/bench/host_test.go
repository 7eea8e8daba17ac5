package main

import (
	"testing"

	"github.com/prometheus/procfs"
)

func TestTakenSince(t *testing.T) {
	before := hostTimeOf(procfs.CPUStat{
		User: 100, System: 50, Idle: 800, Iowait: 10, SoftIRQ: 5, Steal: 35,
	})
	after := hostTimeOf(procfs.CPUStat{
		User: 140, System: 60, Idle: 810, Iowait: 10, SoftIRQ: 5, Steal: 75, Guest: 40,
	})
	if before != (hostTime{taken: 35, all: 1000}) || after.stolenSince(before) != 0.4 {
		t.Errorf("%+v, then %v", before, after.stolenSince(before))
	}
	if (hostTime{}).stolenSince(hostTime{}) != 0 {
		t.Error("steal time is nonzero without counters")
	}
}
