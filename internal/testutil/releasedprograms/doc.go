// Package releasedprograms tests that programs written for earlier releases of package host keep
// their behavior. The file of a release uses only that release's API, passes when it is copied into
// that release together with helpers_test.go, and is never changed.
package releasedprograms
