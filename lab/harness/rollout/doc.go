// Package rollout scales and upgrades a Kvorum StatefulSet while a client writes, and checks the
// resulting membership and data. It is used by the suite deployments/pods, with a fake controller,
// and by the suite kubernetes, with the real one.
//
// It starts one goroutine, the writer.
package rollout
