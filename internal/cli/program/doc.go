// Package program runs the command line of an executable: kvorum, kvorumctl or kvorum-lab. It
// builds the command tree, prints the top-level help, rejects accidental input, handles signals and
// reports errors.
//
// It knows no command by name. A command is a row of Program.Commands, and its constructor declares
// everything else, with cmdutil.Traits and package flagcheck.
package program
