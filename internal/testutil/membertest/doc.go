// Package membertest runs members in the tests of package member and of the features. It imports no
// feature: a test passes those that it needs.
//
// OpenFake returns a member with a fake engine and without background tasks, for tests that count
// proposals or use testing/synctest. Open and Cluster start real members on in-memory disks.
// SmallCluster adds disks that fill up, and Trial adds disks that can be corrupted.
package membertest
