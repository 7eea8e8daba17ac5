package read

import (
	"strings"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// back steps back req.Back children from the child that contains req.From. It returns the start key
// of the child that it reached, and whether earlier children may exist.
func (w *walker) back(req ListRequest) (from string, more bool) {
	from = req.From
	if !strings.HasPrefix(from, req.Prefix) {
		return req.first(), false // From is in no child
	}
	from = req.childOf(from)
	for range req.Back {
		e := w.skipBack(from)
		if e == nil {
			return from, false
		}
		from = req.childOf(e.Key)
		if w.exhausted {
			return from, true
		}
	}
	return from, w.skipBack(from) != nil
}

// childOf returns the start key of the child that contains key.
func (req ListRequest) childOf(key string) string {
	name, _, isGroup := strings.Cut(key[len(req.Prefix):], req.Delimiter)
	if !isGroup {
		return key
	}
	return req.Prefix + name + req.Delimiter
}

// skipBack returns the last entry before key that existed at the walker's revision, or nil. It
// charges the keys that it passes to the skip budget. If that runs out, it returns the entry at
// which it stopped, which did not exist then.
func (w *walker) skipBack(key string) *index.Entry {
	for {
		e := w.keys.Before(key)
		if e == nil || !strings.HasPrefix(e.Key, w.prefix) {
			return nil
		}
		if e.ExistedAt(w.keys.At) {
			return e
		}
		w.chargeSkip()
		if w.exhausted {
			return e
		}
		key = e.Key
	}
}
