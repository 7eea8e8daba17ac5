package osfile

import "golang.org/x/sys/windows"

func usageOf(dir string) (u Usage, err error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return u, err
	}
	var freeBytes uint64
	err = windows.GetDiskFreeSpaceEx(name, &u.AvailBytes, &u.TotalBytes, &freeBytes)
	u.UsedBytes = u.TotalBytes - freeBytes
	return u, err
}
