package main

import "testing"

// TestDefragmentationIsNoRepair uses an endpoint that responds like etcd 3.8.
func TestDefragmentationIsNoRepair(t *testing.T) {
	expect(t, exitFailure, []string{"member", "repair", "node1", "--endpoints", startFake(t).url},
		"does not support repairs")
}
