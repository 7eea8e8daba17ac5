// Package etcdformats tests Kvorum's implementation of etcd's peer protocol and data directory
// against real etcd 3.5, 3.6 and 3.7 servers. It contains only tests.
package etcdformats
