// Package audit writes the audit log: one JSON object per line for each recorded request.
//
// Record only appends to a bounded buffer, so a slow disk never delays a request. One goroutine,
// runWriter, writes the buffer to the file, rotates it, and retries after errors. Events are never
// lost silently: every event has a sequence number, and events that did not fit in the buffer are
// replaced by a gap record. A start record without a preceding stop record marks a crash, in which
// the end of the buffer may have been lost.
//
// An Auditor decides what to record. An Event has no field for a value or a secret.
package audit
