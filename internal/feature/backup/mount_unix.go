//go:build unix

package backup

import (
	"cmp"
	"syscall"
)

func sameDevice(a, b string) (bool, error) {
	var statA, statB syscall.Stat_t
	err := cmp.Or(syscall.Stat(a, &statA), syscall.Stat(b, &statB))
	return statA.Dev == statB.Dev, err
}
