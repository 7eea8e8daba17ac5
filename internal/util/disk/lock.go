package disk

import "errors"

// ErrLocked is returned by OpenLocked if a conflicting lock exists.
var ErrLocked = errors.New("another process has locked it")
