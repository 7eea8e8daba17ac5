// Package kubetest builds values as a Kubernetes API server stores them.
package kubetest
