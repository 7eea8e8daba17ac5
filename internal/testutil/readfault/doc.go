// Package readfault fails each read of a procedure in turn. It finds code that takes a file that it
// could not read for absent or present, and acts on that after the error has passed.
package readfault
