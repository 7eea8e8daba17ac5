package keyspace

// PrefixEnd returns the lowest string that sorts after all strings with the prefix, or "" if there
// is none.
func PrefixEnd(prefix string) string {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return prefix[:i] + string([]byte{prefix[i] + 1})
		}
	}
	return ""
}

// PrefixRange returns the key and range end that select all keys with the prefix in an etcd
// request.
func PrefixRange(prefix string) (key, end []byte) {
	key, end = []byte(prefix), []byte(PrefixEnd(prefix))
	if len(key) == 0 {
		key = []byte{0} // etcd rejects an empty key
	}
	if len(end) == 0 {
		end = []byte{0} // means that there is no end
	}
	return key, end
}
