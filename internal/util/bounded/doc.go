// Package bounded reads input into memory up to a limit. Use it for every file that a user names:
// the path may be that of a backup, a device or an endless pipe.
package bounded
