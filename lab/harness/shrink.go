package harness

import "slices"

// Shrink removes steps from a failing sequence for as long as it still fails, and calls fails at
// most maxRuns times. It removes long runs of steps first, starting from the end.
func Shrink[Step any](steps []Step, maxRuns int, fails func([]Step) bool) []Step {
	for length := max(len(steps)/2, 1); length > 0; {
		before := len(steps)
		for end := len(steps); end > 0; end -= length {
			if maxRuns--; maxRuns < 0 {
				return steps
			}
			if fewer := slices.Concat(steps[:max(end-length, 0)], steps[end:]); fails(fewer) {
				steps = fewer
			}
		}
		if length > 1 || len(steps) == before {
			length /= 2
		}
	}
	return steps
}
