// Command baseline is the counter without replication. Its size is subtracted from that of the
// programs in the neighboring directories.
package main
