// Package simrun runs a suite of this module on the simulated machines of package simos, with one
// child process for each seed.
//
// A seed generates a story, such as "INSTALLATION: STEP, STEP", and decides all timing. Any subset
// of the steps must be a valid story, so that a failing one can shrink.
//
// The sweep instead repeats fixed stories, and fails one storage call in each run. It covers each
// site (see sitesOf) in the cheapest story that reaches it.
package simrun
