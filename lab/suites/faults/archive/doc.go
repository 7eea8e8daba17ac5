// Package archive randomly kills members of a real cluster, and the object store that holds its
// backup archive, while clients write. It then restores random revisions from the archive. Each
// restored state must have exactly the keys and the hash that the cluster has at that revision.
//
//	go test . -v -timeout 60m -args -duration=30m -store=versitygw -restores=100
package archive
