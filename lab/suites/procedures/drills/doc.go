// Package drills runs the procedures of the manual on every kind of installation.
//
// A drill follows one procedure on real or simulated machines, and waits only for the signals that
// the manual names. It passes if every command succeeds, planned work fails no request, and every
// store ends up healthy with its keys, users, permissions, leases and settings. A client that was
// rejected before must still be rejected. The cells that are known to fail are listed in
// failing.txt.
//
// The drills require Linux. Pods and full disks also require root, for mounts.
package drills
