//go:build !unix

package witness

import "os"

// inheritOwner does nothing, because files inherit the permissions of their directory here.
func inheritOwner(string, *os.File) {}
