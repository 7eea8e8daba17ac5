// Package buildinfo reports the version of Kvorum and how the running binary was built.
package buildinfo
