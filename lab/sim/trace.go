package sim

// trace is a hash of a run's events, in order. Barring a collision, two runs of a seed are
// identical if and only if their traces are equal.
type trace struct{ hash uint64 }

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func (t *trace) mix(n uint64) {
	if t.hash == 0 {
		t.hash = fnvOffset
	}
	for range 8 {
		t.hash = (t.hash ^ n&0xff) * fnvPrime
		n >>= 8
	}
}

// note adds one event: its label, the member, and two numbers. The label is hashed, so changing it
// changes the trace of every seed.
func (t *trace) note(what string, member uint64, a, b uint64) {
	for i := range len(what) {
		t.hash = (t.hash ^ uint64(what[i])) * fnvPrime
	}
	t.mix(member)
	t.mix(a)
	t.mix(b)
}

func (t *trace) sum() uint64 { return t.hash }
