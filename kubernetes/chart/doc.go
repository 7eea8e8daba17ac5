// Package chart tests the Helm chart in deploy/chart and generates the plain manifest in
// deploy/kubernetes from it (make generate).
package chart
