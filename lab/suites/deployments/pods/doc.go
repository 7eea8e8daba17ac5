// Package deploy tests the deployment files in this directory. The tests run the pods of the
// Kubernetes manifest as local processes, then scale and upgrade them.
package deploy
