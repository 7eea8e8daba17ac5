// Package cli is the command tree of kvorum. Kvorum.Run executes one command line.
//
// Each job has one visible name: a verb, or a noun and a verb. "cluster" manages only logical
// clusters. Package program runs them.
//
// Each group of commands is a package below this one, such as keycmd, with the flags, the logic and
// the output of its commands. A top-level command is a row in its group's commands.go, and its
// constructor declares the rest. Larger logic that only one group uses is below that group, such as
// keycmd/cdc. Operations that other layers also use are in internal/ops.
//
// Package ctl is the tree of kvorumctl, with the groups that only talk to a cluster. They must not
// link the server, and their messages pass through package progname.
//
// cmdutil.Report derives the exit status from a command's error, so wrap causes with %w. A failure
// is reported as one line on standard error that includes a remedy. All human-readable output is
// also available as JSON with -o json.
package cli
