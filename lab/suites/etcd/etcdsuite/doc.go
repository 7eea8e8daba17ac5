// Command etcdsuite runs etcd's end-to-end tests (tests/e2e and tests/common of its published
// module) with Kvorum in place of etcd.
//
//	go run ./etcd/etcdsuite                       # all tests, most of an hour
//	go run ./etcd/etcdsuite -quick                # a three-minute subset for the nightly run
//	go run ./etcd/etcdsuite -run 'TestCurlV3.*'   # selected tests
//	go run ./etcd/etcdsuite -subject etcd         # a real etcd, to validate the setup
//
// Each test runs in its own process and, where possible, its own network namespace, because etcd's
// tests use fixed ports.
//
// lab/suites/etcd/etcdsuite/README.md lists the expected failures with their reasons. The run fails
// if an unlisted test fails or is skipped, or if a listed test passes.
package main
