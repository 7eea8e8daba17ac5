// Package h2spec runs h2spec, the HTTP/2 conformance suite, from a test. "make test-http2" builds
// the program and passes its path in the flag -h2spec.
//
// The package starts no goroutines.
package h2spec
