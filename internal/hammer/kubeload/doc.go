// Package kubeload generates the etcd traffic of a Kubernetes cluster, for "kvorum hammer --profile
// kubernetes".
//
// The requests have the form that k8s.io/apiserver v0.37 (pkg/storage/etcd3) gives them: every
// write is a transaction that compares the key's modification revision, events share leases,
// watches cover a resource's prefix and request previous values, lists are paged at one revision,
// and the API servers elect the compactor through a key. All keys, including that one, are under
// Config.Prefix.
//
// A [Cluster] is used in this order: Grow, Start, the clients' Do, Stop. The sequence may be
// repeated with more nodes, and Clean ends it. Start launches one goroutine per watch and per
// compactor, and Stop waits for them.
package kubeload
