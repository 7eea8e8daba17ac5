package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
)

// NewArchiveCommand returns "kvorum archive" and its subcommands.
func NewArchiveCommand() *cobra.Command {
	return cmdutil.NewParentCommand("archive",
		"Manage a continuous backup (archive)",
		`Manage an archive. An archive is a continuous backup: members that run with --archive record every
change in it, and "kvorum restore" creates a new cluster from it (point-in-time recovery).

URL is the value of --archive: a directory or s3://BUCKET/PREFIX. The cluster does not need to be
running.`,
		`  kvorum serve --archive /mnt/backup/kvorum
  kvorum archive list /mnt/backup/kvorum
  kvorum restore --from /mnt/backup/kvorum --data-dir /var/lib/kvorum/data`,
		newArchiveListCommand(), newArchiveStatusCommand(), newArchiveVerifyCommand(),
		newArchivePruneCommand(), newArchiveAcceptCommand())
}

// archiveKeyVariable is the environment variable for --archive-key. Members read it too.
const archiveKeyVariable = "KVORUM_ARCHIVE_KEY"

// addArchiveKeyFlag adds --archive-key to cmd and returns a function that opens the archive at a
// URL with that key.
func addArchiveKeyFlag(cmd *cobra.Command) func(text string) (archive.Store, error) {
	key := cmd.Flags().String("archive-key", "", "key file for an encrypted archive (default $"+
		archiveKeyVariable+")")
	flagcheck.MarkPath(cmd.Flags(), "archive-key")
	return func(text string) (archive.Store, error) {
		return openArchive(text, cmp.Or(*key, os.Getenv(archiveKeyVariable)))
	}
}

// withArchive completes a command whose argument is the URL of the archive on which run acts.
func withArchive(
	cmd *cobra.Command, run func(archive.Store, terminal.OutputFlag) error,
) *cobra.Command {
	var output terminal.OutputFlag
	output.Add(cmd)
	open := addArchiveKeyFlag(cmd)
	cmd.Args = cmdutil.ExactArgs("URL")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		store, err := open(args[0])
		if err != nil {
			return err
		}
		return run(store, output)
	}
	return cmd
}

// keyFlag repeats --archive-key, if it was given, for a suggested command.
func keyFlag(cmd *cobra.Command) string {
	if f := cmd.Flags().Lookup("archive-key"); f.Changed {
		return " --archive-key " + textutil.ShellWord(f.Value.String())
	}
	return ""
}

func openArchive(text, key string) (archive.Store, error) {
	store, err := place.Open(text, key, false)
	if err != nil {
		return nil, usage.Errorf("archive: %w", err)
	}
	return store, nil
}

// archiveSpan is an element of the output of archive list -o json.
type archiveSpan struct {
	From         time.Time `json:"from"`
	To           time.Time `json:"to"`
	FromRevision uint64    `json:"from_revision"`
	ToRevision   uint64    `json:"to_revision"`
	BaseStates   int       `json:"base_states"`
	SizeBytes    int64     `json:"size_bytes"`
	ClusterID    string    `json:"cluster_id"`
	Writer       string    `json:"writer"`
}

func newArchiveListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list URL",
		Short: "List the time ranges that can be restored",
		Long: `List the time ranges that can be restored, oldest first. Any point in time within a range can be
restored. A gap between two ranges was either never recorded or has been pruned; where history was
pruned, a range is a single point in time.

REVISIONS shows the first and last revision of a range, and SIZE the total size of its objects.`,
		Example: "  kvorum archive list /mnt/backup/kvorum\n" +
			"  kvorum archive list s3://backups/kvorum -o json",
	}
	return withArchive(cmd, func(store archive.Store, output terminal.OutputFlag) error {
		c, err := loadCatalog(cmd, store)
		if err != nil {
			return err
		}
		noteLocked(cmd, store, c)
		rows := []archiveSpan{}
		var t terminal.Table
		t.Add("FROM", "TO", "REVISIONS", "BASE SNAPSHOTS", "SIZE", "CLUSTER", "WRITER")
		for _, v := range c.Spans() {
			row := archiveSpan{
				v.From.Time, v.To.Time, v.From.Label, v.To.Label, v.Bases, v.SizeBytes, v.Group,
				v.Writer,
			}
			rows = append(rows, row)
			t.Add(cmdutil.FormatTime(row.From), cmdutil.FormatTime(row.To),
				fmt.Sprintf("%d-%d", row.FromRevision, row.ToRevision), strconv.Itoa(v.Bases),
				terminal.Size(v.SizeBytes), v.Group, v.Writer)
		}
		if output.JSON() {
			return terminal.PrintJSON(cmd.OutOrStdout(), rows)
		}
		if len(rows) == 0 {
			fmt.Fprintln(cmd.OutOrStdout(), "nothing can be restored yet: members write a base "+
				"snapshot when they run with --archive")
			return nil
		}
		t.Print(cmd.OutOrStdout())
		return nil
	})
}

// errNotArchive is returned, wrapped, by loadCatalog for a location that has only other files.
var errNotArchive = errors.New("is not an archive")

func loadCatalog(cmd *cobra.Command, store archive.Store) (*archive.Catalog, error) {
	c, err := archive.Load(cmd.Context(), store)
	if err != nil || len(c.Histories) > 0 || len(c.Unknown) == 0 {
		return c, err
	}
	if nested := c.Nested(); nested != "" {
		return nil, fmt.Errorf("%s %w, but contains one: append /%s to the path", store,
			errNotArchive, nested)
	}
	parent, run := path.Split(filepath.ToSlash(store.String()))
	if runDirectory().MatchString(run) {
		return nil, fmt.Errorf("%s %w, but a part of an archive: use its parent, %s", store,
			errNotArchive, strings.TrimSuffix(parent, "/"))
	}
	return nil, fmt.Errorf("%s %w: it contains only unrelated files, such as %s", store,
		errNotArchive, c.Unknown[0])
}

var runDirectory = textutil.Regexp(`^run-\d{8}$`)

// noteLocked prints a note if the given keys cannot decrypt a part of the archive.
func noteLocked(cmd *cobra.Command, store archive.Store, c *archive.Catalog) {
	if len(c.Locked) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: skipped %s encrypted with another key in %s: to "+
			"include them, add that key to the --archive-key file\n",
			textutil.Pluralize(len(c.Locked), "run"), store)
	}
}

// archiveStatus is the output of archive status -o json.
type archiveStatus struct {
	Restorable bool      `json:"restorable"`
	To         time.Time `json:"to,omitzero"`
	AgeSeconds float64   `json:"age_seconds"`
	Revision   uint64    `json:"revision"`
	ClusterID  string    `json:"cluster_id"`
	Writer     string    `json:"writer"`
	Objects    int       `json:"objects"`
	SizeBytes  int64     `json:"size_bytes"`
	// Missing lists the objects whose absence is evident from the names of the remaining objects.
	Missing []archive.Problem `json:"missing,omitempty"`
	// Problem is the reason why a restore to the latest point in time would fail.
	Problem string `json:"problem,omitempty"`
	// Clusters has the status of each logical cluster, in which Path is set.
	Clusters []archiveStatus `json:"clusters,omitempty"`
	Path     string          `json:"path,omitempty"`

	catalog *archive.Catalog
}

func (s archiveStatus) failed() bool {
	return !s.Restorable || len(s.Missing) > 0 || s.Problem != "" ||
		slices.ContainsFunc(s.Clusters, archiveStatus.failed)
}

func newArchiveStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status URL",
		Short: "Show the latest point in time that can be restored",
		Long: `Show the latest point in time that can be restored, and its age. While the cluster is running, the
age is a few seconds, even if there are no writes.

The command reads only object names and metadata, and lists missing objects. The exit status is 1
if objects are missing or the latest point in time cannot be restored. Losses that the cluster has
since repaired with a new base snapshot are reported only by "kvorum archive verify", which reads
every object. Only its --all detects a logical cluster that has no archive at all.`,
		Example: "  kvorum archive status /mnt/backup/kvorum\n" +
			"  kvorum archive status s3://backups/kvorum -o json",
	}
	cmd.Flags().Bool("all", true, "include the archives of all logical clusters")
	return withArchive(cmd, func(store archive.Store, output terminal.OutputFlag) error {
		out, err := loadArchiveStatus(cmd, store)
		if err != nil {
			return err
		}
		out.Clusters = clusterStatuses(cmd, archiveParts(cmd, store, out.catalog)[1:])
		if output.JSON() {
			err = terminal.PrintJSON(cmd.OutOrStdout(), out)
		} else {
			out.print(cmd.OutOrStdout())
		}
		if out.failed() {
			err = cmp.Or[error](err, cmdutil.ReportedError{})
		}
		return err
	})
}

func loadArchiveStatus(cmd *cobra.Command, store archive.Store) (out archiveStatus, err error) {
	c, err := loadCatalog(cmd, store)
	if err != nil {
		return out, err
	}
	missing := c.Missing()
	// the archive may have changed during the listing
	if len(missing) > 0 || c.CheckNewest() != nil {
		if c, err = loadCatalog(cmd, store); err != nil {
			return out, err
		}
		still := c.Missing()
		missing = slices.DeleteFunc(missing, func(p archive.Problem) bool {
			return !slices.Contains(still, p)
		})
	}
	noteLocked(cmd, store, c)
	out = archiveStatus{Objects: c.Objects, SizeBytes: c.SizeBytes, Missing: missing, catalog: c}
	if all := c.Spans(); len(all) > 0 {
		last := all[len(all)-1]
		out.Restorable, out.To, out.Revision = true, last.To.Time, last.To.Label
		out.AgeSeconds = time.Since(out.To).Seconds()
		out.ClusterID, out.Writer = last.Group, last.Writer
	}
	if err := c.CheckNewest(); err != nil && (out.Restorable || len(c.Locked) > 0) {
		out.Problem = err.Error()
	}
	return out, nil
}

func (s archiveStatus) print(out io.Writer) {
	switch {
	case s.Restorable:
		fmt.Fprintf(out, "restorable to %s, %v ago: revision %d of cluster %s, written by %s; "+
			"%s, %s\n", cmdutil.FormatTime(s.To), time.Since(s.To).Round(time.Second), s.Revision,
			s.ClusterID,
			s.Writer, textutil.Pluralize(s.Objects, "object"), terminal.Size(s.SizeBytes))
		if s.Problem == "" {
			fmt.Fprint(out, idleArchiveHint(time.Since(s.To)))
		}
	case len(s.Missing) > 0 || s.Problem != "":
		fmt.Fprintln(out, "nothing can be restored: no base snapshot is usable")
	default:
		fmt.Fprintln(out, "nothing can be restored: there is no complete base snapshot yet")
	}
	if s.Problem != "" {
		fmt.Fprintln(out, "PROBLEM:", s.Problem)
	}
	printProblems(out, s.Missing)
	for _, cluster := range s.Clusters {
		fmt.Fprintf(out, "%s: ", path.Base(cluster.Path))
		cluster.print(out)
	}
}

// maxArchiveIdle is longer than the interval at which a running cluster updates its archive.
const maxArchiveIdle = time.Minute

// idleArchiveHint returns a hint if the archive has not been updated for maxArchiveIdle. The
// archive does not record the cause (the cluster may have been rejected, or may be unable to reach
// it), so the hint refers to kvorum status.
func idleArchiveHint(age time.Duration) string {
	if age < maxArchiveIdle {
		return ""
	}
	return "the archive is not being updated: if the cluster is running, \"kvorum status\" shows " +
		"the cause and the remedy\n"
}

func newArchiveVerifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify URL",
		Short: "Check an archive for corrupt or missing objects",
		Long: `Read every object, including those of logical clusters, verify its checksum, and check that no
object is missing. Each problem is listed, and the exit status is 1 if there are any.

An asterisk in the name of a missing object stands for the part of the name that is unknown. Files
that do not belong to the archive are ignored.

--all also restores the root in $TMPDIR, and checks that each logical cluster has a backup.`,
		Example:     "  kvorum archive verify /mnt/backup/kvorum --all",
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
	}
	all := cmd.Flags().Bool("all", false,
		"also check that each logical cluster has a backup; --all=false reads only the root's")
	return withArchive(cmd, func(store archive.Store, output terminal.OutputFlag) error {
		c, err := loadCatalog(cmd, store)
		if err != nil {
			return fmt.Errorf("archive verify: %w", err)
		}
		problems, size, err := verifyParts(cmd, archiveParts(cmd, store, c))
		if err == nil && len(problems) == 0 && *all {
			problems, err = unrestorableClusters(cmd.Context(), cmd.ErrOrStderr(), store)
		}
		if err != nil {
			return fmt.Errorf("archive verify: %w", err)
		}
		if archive.UnencryptedReads(store) > 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "kvorum: warning: "+restore.UnencryptedWarning)
		}
		if err := c.CheckNewest(); len(problems) == 0 && len(c.Spans()) == 0 && err != nil {
			return fmt.Errorf("archive verify: nothing can be restored: %w", err)
		}
		switch {
		case output.JSON():
			err = terminal.PrintJSON(cmd.OutOrStdout(), append([]archive.Problem{}, problems...))
		case len(problems) == 0:
			fmt.Fprintf(cmd.OutOrStdout(), "no problems found: %s read\n", terminal.Size(size))
		default:
			printProblems(cmd.OutOrStdout(), problems)
		}
		if len(problems) > 0 {
			err = cmp.Or[error](err, cmdutil.ReportedError{})
		}
		return err
	})
}

// printProblems prints problems as a table, or nothing if the list is empty.
func printProblems(out io.Writer, problems []archive.Problem) {
	if len(problems) == 0 {
		return
	}
	var t terminal.Table
	t.Add("OBJECT", "PROBLEM")
	for _, problem := range problems {
		t.Add(problem.Object, problem.Text)
	}
	t.Print(out)
}

func newArchiveAcceptCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept URL",
		Short: "Accept a new archive in place of a lost one",
		Long: `Members report a problem if their location no longer holds the archive that they have used, because
that usually means a missing mount. If the earlier archive is lost or was removed on purpose, run
this command to accept the new one, or an empty directory. It takes effect within 10 seconds.`,
		Example: "  kvorum archive accept /mnt/backup/kvorum",
	}
	return withArchive(cmd, func(store archive.Store, output terminal.OutputFlag) error {
		if err := archive.Accept(cmd.Context(), store); err != nil {
			return fmt.Errorf("archive accept: %w", err)
		}
		if output.JSON() {
			return terminal.PrintJSON(cmd.OutOrStdout(),
				map[string]string{"accepted": store.String()})
		}
		fmt.Fprintf(cmd.OutOrStdout(), "accepted the archive in %s\n", store)
		return nil
	})
}
