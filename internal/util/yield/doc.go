// Package yield keeps a long computation from delaying requests. It is apart from package wait,
// because importing runtime/metrics would delay the start of every client.
package yield
