//go:build !unix

package backupcmd

func ownedByRoot(string) bool { return false }
