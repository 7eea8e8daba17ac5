// Package budget counts the bytes of requests. It also reads amounts of memory from a flag
// (ParseSize), the container (CgroupLimit) and the machine (MachineMemory).
//
// A limit on the size of one request is not enough: requests arrive concurrently, they
// expand when they are decompressed or decoded, and a small request can have a large
// response. A Budget counts estimated bytes for all requests of a process. A Reservation
// is the part that one request holds, and is charged before the memory is allocated. A Stream is
// the part of a response that is sent while it is produced. Both are attributed to the client's
// host, so that slow readers delay no other host.
//
// The package starts no goroutines and changes no setting of the Go runtime.
package budget
