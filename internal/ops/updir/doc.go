// Package updir reads the directory of "kvorum up", so that a client finds the local cluster
// without linking package devcluster, which runs that cluster and writes the directory.
package updir
