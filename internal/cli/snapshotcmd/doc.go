// Package snapshotcmd has the commands that save and verify snapshot files. Package backupcmd
// restores them.
package snapshotcmd
