// Command kubectl-kvorum is a kubectl plugin that shows the history of Kubernetes objects, brings
// deleted ones back, and takes back an apply. It reads the past from Kvorum, from etcd or from a
// snapshot file, and writes only through the API server. docs/guides/kubernetes-undo.md is its
// guide.
package main
