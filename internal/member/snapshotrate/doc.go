// Package snapshotrate chooses the bandwidth of outgoing snapshots from the latency of the
// foreground load.
//
// A transfer is divided into intervals. The first, and every probeEvery-th after it, is a probe: it
// runs at the minimum rate and measures the baseline latency. After any other interval, the rate
// rises if latency stayed near the baseline, and is halved otherwise. The baseline is measured
// again and again because the load itself changes during a transfer.
//
// The package starts no goroutines and never reads the clock.
package snapshotrate
