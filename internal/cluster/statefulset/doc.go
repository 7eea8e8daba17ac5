// Package statefulset reads the Kubernetes StatefulSet that runs a cluster, to determine which
// members should exist. Pods and members are both named NAME-0, NAME-1 and so on. A pod whose
// ordinal is outside the replica range has been scaled down, and its member must leave the cluster.
//
// Each query is one GET request to the Kubernetes API with the pod's service account, which needs
// only the "get" permission on this object and on the second pod's volume claim. The package
// modifies nothing and starts no goroutines.
package statefulset
