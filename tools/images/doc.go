// Command images builds Kvorum's container images without a container engine, from a directory of
// static Linux binaries that "make images" prepares. images.go defines the images.
//
// Each output file is an OCI image layout in a tar archive. It also has the manifest.json of
// "docker save", which Docker's classic image store requires. The output depends only on the
// binaries, the repository and the Go version.
package main
