// Package delay adds network and disk latency to server processes on one machine, without
// privileges and without their cooperation. It requires Linux 5.19 or later.
//
// Network latency comes from a TCP proxy that holds all data for a fixed time. Disk latency comes
// from a seccomp filter, which suspends each fsync and fdatasync until the proxy's process lets the
// call continue. Writes to a file opened with O_SYNC or O_DSYNC are not delayed.
//
// [Start] runs this executable again as that process, which must call [Main]. The process is one
// loop around ppoll, because Go's timers are accurate only to a millisecond. It exits when its
// standard input closes.
package delay
