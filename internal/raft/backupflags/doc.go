// Package backupflags has the rules for --archive, --archive-key and --witness that the store and
// package host share. It has no state and no goroutines.
package backupflags
