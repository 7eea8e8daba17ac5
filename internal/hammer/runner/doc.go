// Package runner implements "kvorum hammer". It populates a store, runs a workload against it,
// checks the recorded history, and reports the results as text, JSON, CSV or HTML.
//
// A benchmark consists of one run, or one run per step of a sweep, and may repeat them for several
// rounds. A comparison alternates between two systems. Package hammer generates the load, package
// workload issues the requests, and package checker verifies the history.
//
// A Plan injects faults into a cluster during a load, and reverts them. A seed determines the type,
// target and time of each fault, so a run can be repeated. Plan.Run runs on the caller's goroutine
// and reverts every fault before it returns. The product has only process faults. "kvorum-lab
// hammer" adds a temporary cluster with network and disk faults through the interface Lab.
//
// A Gauge samples the resource usage of the members and of this process during a load, from the
// members' /metrics endpoints and from the operating system. It samples in the background until
// Stop is called. If a member does not respond, the reading is skipped and the error is recorded.
// GaugeFlags retrieves a member's command line.
package runner
