// Package differential holds differential tests that run third-party clients against Kvorum and a
// real etcd and compare the responses.
//
// Each system is a three-member cluster of local processes. A [script] runs against both from the
// same starting revision, so revisions must match too. IDs, terms, sizes and addresses are masked.
// Any other difference fails the test, unless it is listed in docs/reference/etcd-compatibility.md
// and the script expects it at that step. An expected difference that does not occur also fails the
// test.
//
// The package has only test code. To cover a new service, add a file of scripts like kv_test.go.
//
// # Running
//
//	go test ./...                    # all tests, several minutes
//	go test -short ./...             # the subset for every change
//	go test . -args -subject=etcd    # etcd against itself, to validate the tests
//
// KVORUM_BIN, ETCD_BIN and ETCDCTL_BIN name executables to use instead of building them.
// KVORUM_TEST_PORTS (first-last) sets the port range.
package differential
