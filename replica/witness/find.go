package witness

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
)

// HasRecord reports whether a location holds the record of any witness of a cluster. It changes
// nothing, and can block on an unresponsive file system regardless of the context. The error wraps
// errors.ErrUnsupported for an object store that cannot list, which a witness does not need.
func (Provider) HasRecord(ctx context.Context, cluster uint64, location string) (bool, error) {
	name := recordName(cluster, 0)
	prefix := name[:strings.LastIndex(name, "-")+1]
	location, isBucket, err := place.Resolve(location)
	if err != nil {
		return false, err
	}
	found := false
	if isBucket {
		objects, err := place.Open(location, "", false)
		if err != nil {
			return false, err
		}
		err = objects.List(ctx, prefix, "", func(archive.Object) error {
			found = true
			return nil
		})
		return found, err
	}
	entries, err := os.ReadDir(location)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, e := range entries {
		found = found || strings.HasPrefix(e.Name(), prefix)
	}
	return found, err
}
