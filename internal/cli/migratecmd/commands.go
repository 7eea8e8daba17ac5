package migratecmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "migrate", Section: program.Administration, New: NewMigrateCommand},
	{Name: "forget-etcd", Section: program.Migration, New: NewForgetEtcdCommand},
	{Name: "rollback-to-etcd", Section: program.Migration, New: NewRollbackToEtcdCommand},
}
