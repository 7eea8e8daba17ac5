// Package rollout scales and upgrades a Kvorum StatefulSet while a client writes, and checks the
// resulting membership and data. It is used by the tests in deploy, with a fake controller, and in
// lab/suites/kubernetes, with the real one.
//
// It starts one goroutine, the writer.
package rollout
