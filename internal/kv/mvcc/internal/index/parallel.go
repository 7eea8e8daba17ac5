package index

import "sync"

// parallel calls f(0) through f(n-1) concurrently and waits for them.
func parallel(n int, f func(i int)) {
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { f(i) })
	}
	running.Wait()
}

// partition divides a list into consecutive parts whose lengths differ by at most one. It returns
// the positions [start, end) of part i.
func partition(length, parts, i int) (start, end int) {
	return length * i / parts, length * (i + 1) / parts
}
