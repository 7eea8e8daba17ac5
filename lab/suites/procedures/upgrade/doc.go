// Package upgrade performs rolling upgrades and downgrades between a release and the current source
// while clients write. No acknowledged write may be lost, and no client may need more than one
// retry. It also compares exit statuses, JSON and metrics with those of the last release, and the
// results of operators' procedures.
//
// The releases are the directories in testdata/releases. Each is named after its commit or tag, or
// names its commit in the file "commit". They are built from the repository's history. In a
// checkout without that history, the test is skipped with a message.
//
// With -short, only the last release runs. The data that the others have stored is still opened:
// by TestInitDirectory, and by the tests of the main module that read testdata/releases.
package upgrade
