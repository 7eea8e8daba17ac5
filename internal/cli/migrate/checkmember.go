package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/migration/etcddir"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	// snapshotDiskFactor is the size of Kvorum's database relative to etcd's. A snapshot from the
	// leader temporarily needs a second one.
	snapshotDiskFactor = 1.3
	// budgetPercent is the share of a memory limit that --memory-budget=auto uses.
	budgetPercent = 90
)

// checkMember checks the flags, the files and the resources of one member. s is nil if the cluster
// did not respond.
func checkMember(f *Findings, s *survey, source *Source, noSource error) {
	var member *node.Config
	var flags *config.Config
	if source == nil {
		f.add("flags", Unchecked, "%v", noSource)
	} else {
		flags, member = checkFlags(f, source)
	}
	if member == nil {
		for _, check := range []string{"data", "disk", "memory"} {
			f.add(check, Unchecked, "requires valid flags")
		}
		return
	}
	checkData(f, s, member.Server.DataDir, flags.Text("wal-dir"))
	checkDisk(f, vfs.Default, member.Server.DataDir)
	checkMemory(f, source.MemoryBytes, flags.MemoryBudget(), member.Server.MaxRequestBytes)
}

// checkFlags validates the settings as "kvorum etcd" would. It returns nil if they are invalid.
func checkFlags(f *Findings, source *Source) (*config.Config, *node.Config) {
	const check = "flags"
	var readErr error
	flags, err := config.Load(config.Input{
		Dialect: config.Etcd, Arguments: source.Arguments, Environment: source.Environment,
		ReadFile: func(name string) (data []byte, _ error) {
			data, readErr = readSource(source.path(name))
			return data, readErr
		},
	})
	var member *node.Config
	if err == nil {
		flags.MapPaths(source.path)
		if member, err = config.NodeConfig(flags); err != nil {
			err = flags.Explain(err)
		}
	}
	switch {
	case readErr != nil || errors.Is(err, os.ErrPermission):
		f.add(check, Unchecked, "%s: %v", source.Origin, err)
		return nil, nil
	case err != nil:
		f.add(check, Failed, "%s: %v", source.Origin, err)
		return nil, nil
	case flags.Bool("force-new-cluster"):
		f.add(check, Failed, "%s: a restart with --force-new-cluster would remove all other "+
			"members: remove the flag", source.Origin)
	default:
		f.add(check, OK, "Kvorum accepts the settings of %s", source.Origin)
	}
	for _, n := range flags.Notices {
		if n.Warn {
			var details []string
			for i := 0; i+1 < len(n.Attributes); i += 2 {
				details = append(details, fmt.Sprintf("%v: %v", n.Attributes[i], n.Attributes[i+1]))
			}
			text := fmt.Sprintf("%s (%s)", n.Message, strings.Join(details, ", "))
			f.add(check, Warning, "%s", strings.TrimSuffix(text, " ()"))
		}
	}
	return flags, member
}

func checkData(f *Findings, s *survey, dir, walDir string) {
	const check = "data"
	if !etcddir.Exists(vfs.Default, dir) {
		f.add(check, Unchecked, "%s has no readable etcd database: run this command on the "+
			"member's machine, as root or as etcd's user, before the cutover", dir)
		return
	}
	log, err := etcddir.CheckLive(vfs.Default, dir, walDir)
	switch {
	case errors.Is(err, etcddir.ErrUnsupported) || errors.Is(err, etcddir.ErrDamaged):
		f.add(check, Failed, "%v", err)
	case err != nil:
		f.add(check, Unchecked, "%v", err)
	case s != nil && !s.has(log.Cluster, log.Member):
		f.add(check, Failed, "%s belongs to member %s of cluster %s, which is not a member of the "+
			"cluster that was checked: correct --endpoints", dir, memberops.ID(log.Member),
			memberops.ID(log.Cluster))
	default:
		f.add(check, OK, "member %s has no v2 data and no unknown records",
			memberops.ID(log.Member))
	}
}

func checkDisk(f *Findings, fs vfs.FS, dir string) {
	const check = "disk"
	info, err := fs.Stat(filepath.Join(dir, etcddir.Name, "snap", "db"))
	if err == nil && info.IsDir() {
		err = fmt.Errorf("%s has no etcd database", dir)
	}
	var usage vfs.DiskUsage
	if err == nil {
		usage, err = fs.GetDiskUsage(dir)
	}
	if err != nil {
		f.add(check, Unchecked, "%v", err)
		return
	}
	free := int64(usage.AvailBytes)
	need := etcdmigrate.FollowerDiskBytes(info.Size())
	safe := need + int64(snapshotDiskFactor*float64(info.Size()))
	have := fmt.Sprintf("%s is free for a database of %s", terminal.Size(free),
		terminal.Size(info.Size()))
	switch {
	case free < need:
		f.add(check, Failed, "%s, but the migration needs %s: free disk space, or compact and "+
			"defragment etcd", have, terminal.Size(need))
	case free < safe:
		f.add(check, Warning, "%s; a member that falls behind needs %s to accept a snapshot", have,
			terminal.Size(safe))
	default:
		f.add(check, OK, "%s; the migration needs %s", have, terminal.Size(need))
	}
}

// checkMemory checks the memory that the member may use, which is 0 if unknown, and the value of
// its --memory-budget.
func checkMemory(f *Findings, limitBytes, budgetBytes int64, maxRequestBytes int) {
	const check = "memory"
	if limitBytes == 0 {
		f.add(check, Unchecked, "the member's memory limit is unknown: specify --memory-limit")
		return
	}
	usable := cmp.Or(max(budgetBytes, 0), max(limitBytes/100*budgetPercent, 1))
	if err := budget.Check(usable, maxRequestBytes); err != nil {
		f.add(check, Failed, "the memory limit is %s, and %v", terminal.Size(limitBytes), err)
	} else if usable > limitBytes {
		f.add(check, Failed, "--memory-budget is %s, but the memory limit is %s: lower the budget",
			terminal.Size(usable), terminal.Size(limitBytes))
	} else {
		f.add(check, OK, "the member may use %s", terminal.Size(limitBytes))
	}
}
