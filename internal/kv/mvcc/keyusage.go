package mvcc

// Usage is a number of existing keys, and the total length of those keys and their current values.
// As a difference, both numbers may be negative.
type Usage struct{ Keys, Bytes int64 }

// Add returns u + o.
func (u Usage) Add(o Usage) Usage { return Usage{u.Keys + o.Keys, u.Bytes + o.Bytes} }

// Sub returns u - o.
func (u Usage) Sub(o Usage) Usage { return Usage{u.Keys - o.Keys, u.Bytes - o.Bytes} }

// usage returns the usage of an existing key, or zero if e is nil.
func (e *entry) usage() Usage {
	if e == nil {
		return Usage{}
	}
	return Usage{1, e.sizeBytes() - recordOverheadBytes}
}

// Usage returns the usage of the keys in a range given in etcd's notation. It visits every key in
// the range, but reads no records.
func (w *Writer) Usage(key, end []byte) (sum Usage) {
	w.ascend(key, end, false, func(e *entry) bool {
		sum = sum.Add(e.usage())
		return true
	})
	return sum
}

// resize reports to UsageChanged that the entry of a key was replaced. nil stands for a key that
// does not exist.
func (w *Writer) resize(key string, old, new *entry) {
	if w.UsageChanged != nil {
		w.UsageChanged(key, new.usage().Sub(old.usage()))
	}
}
