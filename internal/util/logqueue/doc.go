// Package logqueue keeps a blocked log output, such as a full pipe, from blocking its callers.
//
// A goroutine, which runs only while there are records, passes them to the real handler. A caller
// normally waits for its record, so that no line is lost if the process crashes. Once callers have
// waited too long, they only queue their records. If the queue is full, records are dropped, and
// their number is logged when the output recovers.
package logqueue
