package main

import "syscall"

// dieWithParent makes the kernel kill a child when this process exits.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
