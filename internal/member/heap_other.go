//go:build !linux

package member

func growInHugePages(int) (done func()) { return func() {} }
