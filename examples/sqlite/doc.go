// Command sqlite is a replicated SQL service over HTTP. It shows how package host replicates an
// application's own storage engine. See README.md.
package main
