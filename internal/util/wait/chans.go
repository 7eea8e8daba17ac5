package wait

// Signal wakes the receiver of c, which must be nil or have a buffer of 1. Signals that arrive
// while one is pending are merged with it.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c has been closed. No value may ever be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
