// Package fulltest separates the slowest tests, seeds and rounds from the ordinary test run. They
// run only if KVORUM_TEST_FULL is set, as "make test-full" and ".ci/run --full" do. Every suite
// keeps a bounded part in the ordinary run.
package fulltest
