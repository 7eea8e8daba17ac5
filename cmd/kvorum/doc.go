// Command kvorum is the Kvorum server and command-line client in one binary.
//
// The top level has the everyday commands and those that etcdctl has. The others are in groups,
// such as keys, cluster and tools, and have hidden top-level aliases. help.go lists the top level.
//
// Each command has a constructor, newXCommand, usually in x.go, and root.go registers it. A command
// parses its flags, calls a package below internal/ or client/, and prints the result. This package
// is where the real clock, network and disk are selected. The commands lock and elect share
// lockacquire.go, which waits for ownership, and lockrun.go, which supervises the child process.
// The commands restore and import share newmember.go, which reads the flags of the member whose
// data directory they create. simsummary.go formats the results of sim.
//
// Every command exits with status 0 on success, 1 on failure, and 2 on a usage error (an invalid
// flag or argument, or an unusable address or data directory). A failure is reported as one line on
// standard error that includes a remedy. All human-readable output is also available as JSON with
// -o json.
package main
