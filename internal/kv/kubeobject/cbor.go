package kubeobject

// The major types of CBOR (RFC 8949, section 3.1) that have content after their head.
const (
	cborBytes  = 2
	cborString = 3
	cborArray  = 4
	cborMap    = 5
	cborTag    = 6
)

// cborFields returns the entries of a CBOR map, or nil for anything else.
func cborFields(item []byte) map[string][]byte {
	major, entries, rest, ok := cborHead(item)
	if !ok || major != cborMap {
		return nil
	}
	fields := make(map[string][]byte)
	for range entries {
		var key, value []byte
		key, rest = cutCBOR(rest)
		value, rest = cutCBOR(rest)
		if value == nil {
			return nil
		}
		fields[cborText(key)] = value
	}
	return fields
}

// cborText returns a complete CBOR string, or "" for anything else. Kubernetes writes byte strings.
func cborText(item []byte) string {
	major, _, rest, ok := cborHead(item)
	if !ok || (major != cborBytes && major != cborString) {
		return ""
	}
	return string(rest)
}

// cutCBOR splits off the first item. Both results are nil if it is malformed. It counts the pending
// items instead of recursing on a client's input.
func cutCBOR(data []byte) (item, rest []byte) {
	rest = data
	for pending := uint64(1); pending > 0; pending-- {
		major, argument, after, ok := cborHead(rest)
		hasLength := major >= cborBytes && major <= cborMap
		if !ok || (hasLength && argument > uint64(len(after))) {
			return nil, nil
		}
		rest = after
		switch major {
		case cborBytes, cborString:
			rest = rest[argument:]
		case cborArray:
			pending += argument
		case cborMap:
			pending += 2 * argument
		case cborTag:
			pending++
		}
	}
	return data[:len(data)-len(rest)], rest
}

// cborHead reads the head of an item. It rejects indefinite lengths, which Kubernetes never writes.
func cborHead(data []byte) (major byte, argument uint64, rest []byte, ok bool) {
	if len(data) == 0 {
		return 0, 0, nil, false
	}
	major, info, rest := data[0]>>5, data[0]&31, data[1:]
	if info < 24 {
		return major, uint64(info), rest, true
	}
	argumentBytes := 1 << (info - 24)
	if info > 27 || len(rest) < argumentBytes {
		return 0, 0, nil, false
	}
	for _, b := range rest[:argumentBytes] {
		argument = argument<<8 | uint64(b)
	}
	return major, argument, rest[argumentBytes:], true
}
