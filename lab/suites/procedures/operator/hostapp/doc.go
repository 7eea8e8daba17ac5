// Command hostapp is the program on package host that the operator tests run. It replicates a map,
// and serves the part of the store's HTTP API that the tests use, so one client works for both.
//
// It uses only the API of release 0.2.0, so it can be built in a checkout of that release.
package main
