// Package progname adapts messages to the executable that prints them.
//
// The source always writes "kvorum get" in a hint, and "kvorum: " before a message. A user of
// kvorumctl may not have kvorum, so such texts pass through this package. Only Kvorum's own text
// may do so, before any key, value or name is inserted: a key can be called "kvorum get".
package progname
