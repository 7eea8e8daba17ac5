package audit

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// MaxKeys limits the keys of an Event, and maxTextBytes the length of each key and text.
	MaxKeys      = 512
	maxTextBytes = 1024
)

// Type is the category of an Event.
type Type string

// The types of requests, and of the records that describe the log itself.
const (
	Write Type = "write"
	Read  Type = "read"
	Admin Type = "admin"
	Login Type = "login"
	// Access is a denied request of any other kind.
	Access Type = "access"

	start Type = "start"
	stop  Type = "stop"
	gap   Type = "gap"
)

// Outcome is the result of a request.
type Outcome string

// The outcomes. Denied and Failed requests had no effect; Unknown ones may have had.
const (
	OK      Outcome = "ok"
	Denied  Outcome = "denied"
	Failed  Outcome = "failed"
	Unknown Outcome = "unknown"
)

// Event is one record. Empty fields are omitted.
type Event struct {
	Type      Type
	Operation string
	// User is the authenticated user, or for a login the existing user that it named.
	User, Certificate, Client, API string
	Outcome                        Outcome
	Error                          string
	Revision                       int64
	// Keys holds at most MaxKeys keys. OmittedKeys counts the others.
	Keys        []Key
	OmittedKeys int
	Details     []Detail
}

// Key is a key or a key range, as in a RangeRequest, with the operation on it.
type Key struct {
	Operation string
	Key, End  []byte
	// Deleted is the number of deleted keys.
	Deleted int64
	// Lease is the ID of the lease that a put attaches the key to, or "".
	Lease string
}

// Detail is an argument of an administrative request.
type Detail struct{ Name, Value string }

// AddKey appends to e.Keys, or counts the key as omitted.
func (e *Event) AddKey(k Key) {
	if len(e.Keys) == MaxKeys {
		e.OmittedKeys++
		return
	}
	e.Keys = append(e.Keys, k)
}

// appendHead appends the start of a record.
func appendHead(b []byte, at time.Time, seq uint64, member string) []byte {
	b = append(appendTime(append(b, `{"time":"`...), at), '"')
	return appendText(appendNumber(b, "seq", int64(seq)), "member", member)
}

func appendTime(b []byte, at time.Time) []byte {
	return at.UTC().AppendFormat(b, "2006-01-02T15:04:05.000000Z")
}

// appendBody appends the rest of a record, including the newline.
func (e *Event) appendBody(b []byte) []byte {
	for _, d := range [...]Detail{
		{"type", string(e.Type)}, {"operation", e.Operation}, {"outcome", string(e.Outcome)},
		{"user", e.User}, {"certificate", e.Certificate}, {"client", e.Client}, {"api", e.API},
		{"error", e.Error},
	} {
		b = appendText(b, d.Name, d.Value)
	}
	b = appendNumber(b, "revision", e.Revision)
	b = appendKeys(b, e.Keys)
	b = appendNumber(b, "omitted_keys", int64(e.OmittedKeys))
	b = appendDetails(b, e.Details)
	return append(b, "}\n"...)
}

func appendKeys(b []byte, keys []Key) []byte {
	if len(keys) == 0 {
		return b
	}
	b = append(appendName(b, "keys", ""), '[')
	for _, k := range keys {
		b = append(textutil.AppendJSONComma(b), '{')
		b = appendString(appendName(b, "operation", ""), k.Operation)
		b = appendText(b, "key", string(k.Key))
		b = appendText(b, "range_end", string(k.End))
		b = appendText(b, "lease", k.Lease)
		b = appendNumber(b, "deleted", k.Deleted)
		b = append(b, '}')
	}
	return append(b, ']')
}

func appendDetails(b []byte, details []Detail) []byte {
	if !slices.ContainsFunc(details, func(d Detail) bool { return d.Value != "" }) {
		return b
	}
	b = append(appendName(b, "details", ""), '{')
	for _, d := range details {
		b = appendText(b, d.Name, d.Value)
	}
	return append(b, '}')
}

func appendNumber(b []byte, name string, n int64) []byte {
	if n == 0 {
		return b
	}
	return strconv.AppendInt(appendName(b, name, ""), n, 10)
}

// appendText appends a field. Text that is not valid UTF-8 goes into NAME_base64 instead. Text that
// is too long is truncated, and NAME_bytes holds its full length.
func appendText(b []byte, name, text string) []byte {
	if text == "" {
		return b
	}
	if len(text) > maxTextBytes {
		b = strconv.AppendInt(appendName(b, name, "_bytes"), int64(len(text)), 10)
		end := maxTextBytes
		for end > maxTextBytes-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}
		text = text[:end]
	}
	if utf8.ValidString(text) {
		return appendString(appendName(b, name, ""), text)
	}
	b = append(appendName(b, name, "_base64"), '"')
	return append(base64.StdEncoding.AppendEncode(b, []byte(text)), '"')
}

func appendName(b []byte, name, suffix string) []byte {
	b = append(textutil.AppendJSONComma(b), '"')
	b = append(b, name...)
	b = append(b, suffix...)
	return append(b, `":`...)
}

// appendString appends a JSON string. Unlike encoding/json, it escapes every character that is not
// printable, so that the log cannot control a terminal or reorder the displayed text.
func appendString(b []byte, text string) []byte {
	b = append(b, '"')
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case unicode.IsPrint(r):
			b = utf8.AppendRune(b, r)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				b = fmt.Appendf(b, `\u%04x`, unit)
			}
		}
	}
	return append(b, '"')
}
