package datadir

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

func TestKindOfDirectory(t *testing.T) {
	for _, test := range []struct {
		file, content   string
		isHost, isStore bool
	}{
		{file: "CURRENT", content: "db-000001 0 0\ncrc32c=0badcafe\n", isStore: true},
		{file: "CURRENT", content: "db-1     \ncrc32c 0badcafe\n", isHost: true},
		{file: "CURRENT", content: "db-12\n", isHost: true},
		{file: "state", isHost: true},
		{file: "ENGINE", isHost: true},
		{file: "CURRENT", content: "db-000001\n"}, // corrupt
		{file: "CURRENT"},
	} {
		fs := vfs.NewMem()
		err := errors.Join(fs.MkdirAll("d/state", 0o700),
			disk.Replace(fs, "d/state/"+test.file, strings.NewReader(test.content)))
		if err != nil {
			t.Fatal(err)
		}
		host, store := CheckNotHost(fs, "d"), CheckNotStore(fs, "d")
		if (host != nil) != test.isHost || (store != nil) != test.isStore {
			t.Errorf("%+v: %v; %v", test, host, store)
		}
	}
}
