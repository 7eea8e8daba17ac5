// Package chans provides nonblocking operations on channels that carry no data.
package chans
