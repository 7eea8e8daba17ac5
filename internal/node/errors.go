package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Errors returned, wrapped, when a member without data cannot bootstrap or join its cluster.
var (
	// ErrNoCluster is returned when the cluster is expected to exist and no member responds.
	ErrNoCluster = errors.New("could not retrieve cluster information from the given URLs")
	// ErrBootstrapped is returned when the member has lost its data.
	ErrBootstrapped = bootstrap.ErrBootstrapped
	// ErrOtherCluster is returned when the listed peers belong to a different cluster.
	ErrOtherCluster = errors.New("is not the cluster that the flags describe")
)

// openError classifies an error from opening the member. Errors that the operator must fix in the
// configuration become usage errors, and a remedy is added where it is missing.
func openError(dir string, err error) error {
	for _, target := range []error{
		datadir.ErrForeign, datadir.ErrNewer, store.ErrNewerFormat, member.ErrTooOld,
		datadir.ErrInUse, member.ErrNoData, member.ErrHasQuorum, member.ErrRemoved,
		datadir.ErrLogElsewhere, datadir.ErrCopy, migration.ErrEtcdRan, etcddir.ErrInUse,
		member.ErrSharedURL, etcddir.ErrUnsupported, etcdapply.ErrAmbiguous,
		migration.ErrHeld, migration.ErrBlocked, datadir.ErrForeignLog,
		datadir.ErrLogOutOfStep,
	} {
		if errors.Is(err, target) {
			return &usage.Error{Err: err}
		}
	}
	for _, target := range []error{datadir.ErrDamaged, raftlog.ErrDamaged, store.ErrDamaged} {
		if errors.Is(err, target) {
			return fmt.Errorf("%w: locate the corruption with \"kvorum inspect %s\", and check "+
				"the other members with \"kvorum status\"", err, dir)
		}
	}
	switch {
	case diskerr.Of(err) != diskerr.Denied && !errors.Is(err, syscall.ENOTDIR):
		return err
	case errors.Is(err, datadir.ErrUnusable): // already has a remedy
		return &usage.Error{Err: err}
	case isOutside(dir, err):
		return usage.Errorf("%w: make that path writable for this user, or change the flag "+
			"that selects it, such as --wal-dir", err)
	}
	return usage.Errorf("the data directory %s cannot be used (%w): make it writable, or "+
		"specify another directory with --data-dir", dir, err)
}

// isOutside reports whether err concerns a path that is neither in dir nor one of its parents.
func isOutside(dir string, err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return false
	}
	dir, _ = filepath.Abs(dir) // on failure, the paths count as related
	path, _ := filepath.Abs(failed.Path)
	down, err1 := filepath.Rel(dir, path)
	up, err2 := filepath.Rel(path, dir)
	return err1 == nil && err2 == nil && !filepath.IsLocal(down) && !filepath.IsLocal(up)
}

// withAdvice completes a remedy that has a member rejoin with an empty data directory. The layers
// that give it know neither the other members nor the machine's logical clusters.
func (c *Config) withAdvice(err error) error {
	is := func(target error) bool { return errors.Is(err, target) }
	if is(member.ErrWiped) || is(core.ErrLogMismatch) {
		err = fmt.Errorf("%w. If the other members have no quorum for that, keep all data "+
			"directories and see \"kvorum recover --help\"", err)
	}
	if lifecycle.IsDamage(err) || is(member.ErrRemoved) || is(integrity.ErrDiverged) ||
		is(witnessctl.ErrFenced) {
		if how := datadir.HowToEmpty(c.Server.FS, c.Server.DataDir); how != "" {
			return fmt.Errorf("%w%s", err, how)
		}
	}
	return err
}

// bootstrapError turns a conflict between the flags and the cluster or the stored bootstrap record
// into a usage error.
func bootstrapError(err error) error {
	if errors.Is(err, bootstrap.ErrConflict) || errors.Is(err, bootstrap.ErrRecord) {
		return &usage.Error{Err: err}
	}
	return err
}
