// Package moment parses the points in a cluster's history that users type: revisions, times and
// durations before now. The kvorum command and the kubectl plugin share it, so it depends on
// nothing of the server.
package moment
