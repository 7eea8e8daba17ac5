// Package gctest trades memory for speed in tests that allocate much and retain little, such as
// those that reopen a database after each simulated crash. They otherwise spend up to a quarter of
// their time on garbage collection.
package gctest
