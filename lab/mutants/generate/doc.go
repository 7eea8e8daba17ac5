// Package generate rewrites packages so that they contain a mutant of each operator, of which an
// environment variable selects one.
//
// The mutations and their names are those of Gremlins (github.com/go-gremlins/gremlins): a
// comparison is negated or its boundary moved, && and || are exchanged, as are + and -, ++ and --,
// and break and continue. Operators alone leave code with named conditions almost untouched, so
// each condition can also be forced to true and to false, and each assignment to a field omitted.
package generate
