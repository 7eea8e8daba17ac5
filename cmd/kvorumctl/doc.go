// Command kvorumctl is the command-line client of Kvorum. It has the commands of kvorum that only
// talk to a cluster, and starts faster.
package main
