// Package fakekubelet runs Kubernetes pods as local processes for tests. It runs each container's
// command with the environment, files, DNS names, address and user that a kubelet would provide,
// runs its probes, and restarts it when it exits. The tests in lab/suites/deployments use it
// without an API server. The tests in lab/suites/kubernetes use it with a real one.
//
// A test that calls [Isolate] is rerun as PID 1 with its own network and mounts, so its processes
// exit with it and cannot reach the outside. There, a [Node] is a bridge, and each [Pod] is a
// network namespace attached to it:
//
//	node and services   10.0.0.0/16 on the loopback device, 10.1.0.1 on the bridge
//	pods                10.1.1.2 and up
//
// An image is a single static binary or an unpacked root file system. Init containers and resource
// limits are not supported, and probes must use HTTP or TCP.
//
// Each container has a goroutine that restarts it, and others that run its probes. They all exit
// before Pod.Stop returns.
package fakekubelet
