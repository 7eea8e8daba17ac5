package textutil

// AppendJSONComma appends the comma that precedes a field or an element in JSON text, unless the
// text ends with the start of an object or an array. Empty text continues an object that was begun
// elsewhere, so it gets a comma.
func AppendJSONComma(text []byte) []byte {
	if n := len(text); n > 0 && (text[n-1] == '{' || text[n-1] == '[') {
		return text
	}
	return append(text, ',')
}
