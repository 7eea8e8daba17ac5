// Package kubernetes tests the manifests against a real Kubernetes API server, controller manager
// and scheduler, with a Kvorum cluster as their storage. A fake kubelet runs the pods as local
// processes. The package also repairs accidents with kubectl-kvorum on such a control plane. Run it
// with "make suite NAME=test-kube-cluster".
package kubernetes
