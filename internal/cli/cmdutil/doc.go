// Package cmdutil has what the commands share: exit statuses, error reports, output and interrupts.
//
// It also turns invalid command lines into usage errors with a "did you mean" suggestion: a similar
// command, a similar flag, or a corrected argument list. It derives the valid commands and flags
// from the cobra command tree.
package cmdutil
