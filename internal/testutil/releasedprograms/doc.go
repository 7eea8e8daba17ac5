// Package releasedprograms tests that programs written for earlier releases of package host keep
// their behavior. The file of a release uses only that release's API, and its tests are never
// changed. "make test-upgrade-host" checks that each file also passes in its own release.
package releasedprograms
