package operator

import "slices"

// Shrink removes steps from a failing sequence for as long as it still fails, and calls fails at
// most maxRuns times. It removes long runs of steps first, starting from the end.
func Shrink(s Sequence, maxRuns int, fails func(Sequence) bool) Sequence {
	for length := max(len(s.Steps)/2, 1); length > 0; {
		before := len(s.Steps)
		for end := len(s.Steps); end > 0; end -= length {
			if maxRuns--; maxRuns < 0 {
				return s
			}
			shorter := s
			shorter.Steps = slices.Concat(s.Steps[:max(end-length, 0)], s.Steps[end:])
			if fails(shorter) {
				s = shorter
			}
		}
		if length > 1 || len(s.Steps) == before {
			length /= 2
		}
	}
	return s
}
