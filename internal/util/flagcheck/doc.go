// Package flagcheck rejects flag values that a script passes by accident. It checks the words of a
// command line, because a parsed flag does not show whether it was empty or omitted.
package flagcheck
