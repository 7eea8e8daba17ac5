// Package osfile has the careful file operations of commands: output that survives a failure,
// synced directories and free space. Unlike package disk, it uses only the system's file system, so
// a client does not link Pebble.
//
// Resolve makes relative paths independent of the working directory. A library resolves the paths
// of its configuration when it opens, because the program may call os.Chdir later.
package osfile
