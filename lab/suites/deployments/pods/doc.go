// Package pods tests the Kubernetes manifests in deploy. The tests run their pods as local
// processes, then scale and upgrade them.
package pods
