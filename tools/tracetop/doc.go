// Command tracetop prints the CPU samples of each goroutine, busiest first. It reads a Go execution
// trace from standard input. The trace has samples only if a CPU profile ran at the same time.
//
//	tracetop <trace.out
//
// Each line has the number of samples, the goroutine's ID, and the outermost functions of one of
// its samples. A CPU profile alone cannot distinguish goroutines that run the same code. The
// garbage collector's workers are omitted, because their number grows with the number of cores.
//
// The benchmark uses tracetop for its estimate for machines with many cores. The command is in this
// module because the trace reader requires a newer golang.org/x/exp than the benchmark can use.
package main
