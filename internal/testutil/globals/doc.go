// Package globals tests that importing the public packages leaves the registries of a program
// unchanged: its flags, metrics, protobuf files and HTTP routes.
package globals
