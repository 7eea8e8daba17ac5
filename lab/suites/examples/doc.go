// Package examples runs the commands in the repository's README and in those of the examples
// verbatim, and installs the module as a user without a checkout does. A few READMEs run by
// default, and all of them with KVORUM_TEST_FULL=1.
//
// The working directory of the tests is the directory examples of the repository.
package examples
