// Package testrun decides which tests of the main module run, and how they share the machine.
//
//   - End-to-end tests run whole clusters or programs over real sockets, and wait for real
//     timeouts. "go test ./..." skips them, and the scenarios that compute for several seconds.
//     "make suite NAME=test-e2e" and every CI run include both; see [RequireE2E].
//   - The slowest tests, seeds and rounds run only if KVORUM_TEST_FULL is set, as
//     "make suite NAME=test-full" and ".ci/run --full" do. Every suite keeps a bounded part in the
//     ordinary run; see [RequireFull] and [Size].
//   - The HTTP/2 conformance tests run if the flag -h2spec names that program, which
//     "make suite NAME=test-http2" builds; see [RequireH2Spec].
//   - The go command runs only one package per core, so tests that mostly wait for timeouts would
//     leave the machine idle. They overlap; see [SetParallel] and [InSubprocess].
//   - Tests that allocate much and retain little, such as those that reopen a database after each
//     simulated crash, spend up to a quarter of their time on garbage collection; see
//     [CollectLess].
package testrun
