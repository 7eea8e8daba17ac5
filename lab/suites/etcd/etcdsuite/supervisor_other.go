//go:build !linux

package main

import "syscall"

func sandboxAttr() *syscall.SysProcAttr { return nil }

func parallelism(int) int { return 1 }

func setUpSandbox() error { return nil }
