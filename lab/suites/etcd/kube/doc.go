// Package kube imports the packages of the Kubernetes API server whose tests run against Kvorum, so
// that go.mod has their version and the dependencies of those tests.
package kube

import (
	_ "k8s.io/apiserver/pkg/registry/generic/registry"
	_ "k8s.io/apiserver/pkg/storage/cacher"
	_ "k8s.io/apiserver/pkg/storage/etcd3"
)
