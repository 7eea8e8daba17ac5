package datadir

import (
	"strings"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// AutopilotFile marks a data directory whose cluster has autopilot. The replicated state shows that
// only from feature level 1 on, and not after a recovery or a restore.
const AutopilotFile = ".autopilot-on"

// MarkAutopilot creates AutopilotFile in the directory that Make is filling.
func (d *Dir) MarkAutopilot() error {
	path := d.path
	if d.fs.PathBase(path) == unfinishedDir {
		path = d.fs.PathDir(path)
	}
	return disk.Replace(d.fs, d.fs.PathJoin(path, AutopilotFile), strings.NewReader(""))
}
