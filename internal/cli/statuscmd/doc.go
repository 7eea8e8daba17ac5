// Package statuscmd has the commands that report the health and the load of a cluster.
package statuscmd
