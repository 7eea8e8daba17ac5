package admincmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "member", Section: program.Administration, New: NewMemberCommand},
	{Name: "cluster", Section: program.Administration, New: NewClusterCommand},
	{Name: "alarm", Section: program.Maintenance, New: NewAlarmCommand},
	{Name: "compact", Section: program.Maintenance, New: NewCompactCommand},
	{Name: "defrag", Section: program.Maintenance, New: NewDefragCommand},
	{Name: "user", Section: program.Security, New: NewUserCommand},
	{Name: "role", Section: program.Security, New: NewRoleCommand},
	{Name: "auth", Section: program.Security, New: NewAuthCommand},
	{Name: "leader", Section: program.Administration, New: NewLeaderCommand},
	{Name: "move-leader", Section: program.Unlisted, New: NewMoveLeaderCommand},
	{Name: "witness", Section: program.Maintenance, New: NewWitnessCommand},
	{Name: "hashkv", Section: program.Maintenance, New: NewHashKVCommand},
}
