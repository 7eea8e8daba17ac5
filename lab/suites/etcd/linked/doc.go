// Package linked tests that one program can link both etcd's server and Kvorum, as an application
// does while it migrates from one to the other.
package linked
