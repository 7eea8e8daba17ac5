package migratecmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/disk"
)

var errOtherCluster = errors.New("not a member of the cluster that was checked")

// observeMember checks the flags of one member, and adds its files and resources to the facts. s is
// nil if the cluster did not respond. It returns the member's configuration if that is valid.
func observeMember(
	facts *migration.Facts, f *migration.Findings, s *survey, source *Source, noSource error,
) *node.Config {
	var member *node.Config
	var flags *config.Config
	if source == nil {
		f.Add("flags", migration.Unchecked, "%v", noSource)
	} else {
		flags, member = checkFlags(f, source)
	}
	if member == nil {
		err := errors.New("requires valid flags")
		facts.Data, facts.Disk.Unknown, facts.Memory.Unknown = err, err, err
		return nil
	}
	facts.Data = observeData(facts, s, member.Server.DataDir, flags.Text("wal-dir"))
	if errors.Is(facts.Data, errOtherCluster) {
		f.Add("data", migration.Failed, "%v", facts.Data)
		facts.Data = errors.New("requires a member of the cluster that was checked")
	}
	facts.Disk.Value, facts.Disk.Unknown = observeDisk(member.Server.DataDir)
	facts.Memory.Value = migration.Memory{
		LimitBytes: source.MemoryBytes, BudgetBytes: flags.MemoryBudget(),
		MaxRequestBytes: member.Server.MaxRequestBytes,
	}
	if source.MemoryBytes == 0 {
		facts.Memory.Unknown = errors.New(
			"the member's memory limit is unknown: specify --memory-limit")
	}
	return member
}

// checkFlags validates the settings as "kvorum etcd" would. It returns nil if they are invalid.
func checkFlags(f *migration.Findings, source *Source) (*config.Config, *node.Config) {
	const check = "flags"
	for _, note := range source.Notes {
		f.Add(check, migration.Warning, "%s", note)
	}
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
		f.Add(check, migration.Unchecked, "%s: %v", source.Origin, err)
		return nil, nil
	case err != nil:
		f.Add(check, migration.Failed, "%s: %v", source.Origin, err)
		return nil, nil
	case flags.Bool("force-new-cluster"):
		f.Add(check, migration.Failed, "%s: a restart with --force-new-cluster would remove "+
			"all other members: remove the flag", source.Origin)
	default:
		err := cmp.Or(member.CheckSettings(), daemon.CheckLogs(flags, member))
		checkFiles(f, source, flags.Explain(err))
	}
	if note := member.PeerCertificateNote(); note != "" {
		f.Add(check, migration.Warning, "%s", note)
	}
	for _, n := range flags.Notices {
		if n.Warn {
			f.Add(check, migration.Warning, "%s", n.Text())
		}
	}
	return flags, member
}

// checkFiles reports err, the result of the checks that open the certificates, keys and logs.
func checkFiles(f *migration.Findings, source *Source, err error) {
	const check = "flags"
	switch {
	case err == nil:
		f.Add(check, migration.OK, "Kvorum accepts the settings of %s", source.Origin)
	case errors.Is(err, os.ErrPermission), errors.Is(err, os.ErrNotExist):
		// The file may be on a volume that only the member's container has.
		f.Add(check, migration.Unchecked, "%s: %v", source.Origin, err)
	default:
		f.Add(check, migration.Failed, "%s: %v", source.Origin, err)
	}
}

// observeData returns the value of Facts.Data, and marks the member that owns the directory.
func observeData(facts *migration.Facts, s *survey, dir, walDir string) error {
	if !etcddir.Exists(vfs.Default, dir) {
		return fmt.Errorf("%s has no readable etcd database: run this command on the member's "+
			"machine, as root or as etcd's user, before the cutover", dir)
	}
	log, err := etcddir.CheckLive(vfs.Default, dir, walDir)
	if err != nil || s == nil {
		return err
	}
	id := memberops.ID(log.Member)
	i := slices.IndexFunc(s.members, func(m *Member) bool { return m.ID == id })
	if i < 0 || s.id != log.Cluster {
		return fmt.Errorf("%s belongs to member %s of cluster %s, which is %w: correct --endpoints",
			dir, id, memberops.ID(log.Cluster), errOtherCluster)
	}
	facts.Members.Value[i].Self = true
	return nil
}

func observeDisk(dir string) (migration.Disk, error) {
	info, err := os.Stat(filepath.Join(dir, etcddir.Name, "snap", "db"))
	if err != nil {
		return migration.Disk{}, err
	}
	if info.IsDir() {
		return migration.Disk{}, fmt.Errorf("%s has no etcd database", dir)
	}
	usage, err := disk.Usage(vfs.Default, dir)
	return migration.Disk{DatabaseBytes: info.Size(), FreeBytes: int64(usage.AvailBytes)}, err
}
