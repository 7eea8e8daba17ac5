package budget

// Optional memory is granted while the budget's use stays within 1/optionalShare of its limit, and
// within maxOptionalBytes.
const (
	optionalShare    = 4
	maxOptionalBytes = 64 << 20
)

// TakeOptional charges n bytes that only make a stream faster, if the budget is mostly unused. It
// never waits. If ok is true, the caller must call release once; Release does not free these bytes.
func (r *Reservation) TakeOptional(n int64) (release func(), ok bool) {
	if r == nil {
		return func() {}, true
	}
	b := r.budget
	if b.UnderPressure() || b.Used()+n > min(b.Limit()/optionalShare, maxOptionalBytes) {
		return nil, false
	}
	r.addStreaming(holding{streamBytes: n})
	return func() { r.addStreaming(holding{streamBytes: -n}) }, true
}
