// Package progname adapts messages to the executable that prints them.
package progname
