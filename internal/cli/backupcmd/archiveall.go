package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/archive"
)

// archivePart is the archive of the root or of one logical cluster.
type archivePart struct {
	// prefix is the path below the location, and is "" for the root.
	prefix string
	store  archive.Store
}

// archiveParts returns the root's archive and, unless --all=false, those of its logical clusters.
func archiveParts(cmd *cobra.Command, root archive.Store, c *archive.Catalog) []archivePart {
	parts := []archivePart{{store: root}}
	if all := cmd.Flags().Lookup("all"); all.Changed && all.Value.String() == "false" {
		return parts
	}
	for _, object := range c.Unknown { // sorted by name
		path := strings.Split(object, "/")
		if len(path) < 4 || path[0] != datadir.ClustersDir || !runDirectory().MatchString(path[2]) {
			continue
		}
		if prefix := path[0] + "/" + path[1] + "/"; prefix != parts[len(parts)-1].prefix {
			parts = append(parts,
				archivePart{prefix, archive.Below(archive.Below(root, path[0]), path[1])})
		}
	}
	return parts
}

// unrestorableClusters returns a problem for each logical cluster of the root's latest state that
// cannot be restored, even if its archive is missing entirely. It restores the root into a
// temporary directory to read the catalog.
func unrestorableClusters(
	ctx context.Context, errOut io.Writer, root archive.Store,
) (all []archive.Problem, err error) {
	dir, err := os.MkdirTemp("", "kvorum-verify-")
	if err != nil {
		return nil, fmt.Errorf("%w: set TMPDIR to a directory with space for the database", err)
	}
	job := restore.Job{Plan: restoreplan.New(), Source: &restore.Archive{Store: root}}
	job.Review = func(l *restore.Loaded) error {
		entries, err := logical.Entries(l.Store.Catalog().Records)
		for _, e := range entries {
			if !e.Active() {
				continue
			}
			if err := archive.CheckNewest(ctx, e.Archive(root)); err != nil {
				all = append(all, archive.Problem{
					Object: datadir.ClustersDir + "/" + e.BackupName() + "/*", Text: err.Error(),
				})
			}
		}
		return err
	}
	err = job.DryRun(ctx, store.Options{
		FS: vfs.Default, Dir: dir, Fatal: cmdutil.ExitAfterTempFailure(errOut, dir),
	})
	return all, errors.Join(err, os.RemoveAll(dir))
}

// verifyParts reads every object, and returns the problems and the number of bytes.
func verifyParts(
	cmd *cobra.Command, parts []archivePart,
) (all []archive.Problem, sizeBytes int64, err error) {
	bar := terminal.NewProgress(cmd.ErrOrStderr())
	defer bar.End()
	for _, part := range parts {
		before := sizeBytes
		problems, err := archive.Verify(cmd.Context(), part.store, func(done, total int64) {
			sizeBytes = before + done
			cmdutil.ByteProgress(bar, "read")(sizeBytes, before+total)
		})
		if err != nil && (part.prefix == "" || cmd.Context().Err() != nil) {
			return nil, 0, err
		} else if err != nil {
			problems = append(problems, archive.Problem{Object: "*", Text: err.Error()})
		}
		for _, p := range problems {
			all = append(all, archive.Problem{Object: part.prefix + p.Object, Text: p.Text})
		}
	}
	return all, sizeBytes, nil
}

// clusterStatuses returns the status of the archives of logical clusters.
func clusterStatuses(cmd *cobra.Command, parts []archivePart) (all []archiveStatus) {
	for _, part := range parts {
		s, err := loadArchiveStatus(cmd, part.store)
		if s.Path = part.prefix; err != nil {
			s.Problem = err.Error()
		}
		all = append(all, s)
	}
	return all
}
