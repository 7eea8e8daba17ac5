package servecmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/backupcmd"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/osfile"
)

// A pod has no shell, and its member cannot be stopped while a command runs next to it. kvorum
// recover and kvorum set-aside therefore leave a request that the member carries out when it starts
// again.

const (
	// recoverRequestFile is in the data directory, which ignores names that start with a dot.
	// It becomes recoveringFile while the recovery runs, so that a crash does not repeat it.
	recoverRequestFile, recoveringFile = ".recover", ".recovering"
	// recoverRequestLife keeps a forgotten request from taking effect during a later outage.
	recoverRequestLife = 15 * time.Minute
	// maxRecoverInputBytes limits the request and a command line.
	maxRecoverInputBytes = 1 << 20
)

var restartAdvice = fmt.Sprintf(
	"Restart the member within %v, for example with \"kubectl delete pod\".", recoverRequestLife)

// restartRequest is the content of recoverRequestFile. A new request replaces the previous one.
type restartRequest struct {
	Time time.Time `json:"time"`
	// SetAside selects kvorum set-aside. The remaining fields are those of kvorum recover.
	SetAside bool `json:"setAside"`
	recoverChoices
	backupcmd.AcceptedRisks
	Confirmed []string `json:"confirmed"`
}

func (r restartRequest) save(dataDir string) error {
	r.Time = time.Now()
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return osfile.WriteOutput(filepath.Join(dataDir, recoverRequestFile), data, 0o644)
}

// removeRestartRequest durably removes the request, if there is one.
func removeRestartRequest(dataDir string) error {
	err := os.Remove(filepath.Join(dataDir, recoverRequestFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return cmp.Or(err, disk.SyncDir(vfs.Default, dataDir))
}

// flagsOfProcess returns the flags of a running kvorum serve.
func flagsOfProcess(pid int) ([]string, error) {
	line, err := bounded.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid), maxRecoverInputBytes)
	if err != nil {
		return nil, fmt.Errorf("--pid: %w: pass the member's flags instead", err)
	}
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	if args[0] = cmdutil.InvokedAs(args[0]); args[0] != cmdutil.EtcdName {
		args = args[1:]
	}
	if len(args) == 0 || args[0] != "serve" && args[0] != cmdutil.EtcdName {
		return nil, fmt.Errorf("--pid: process %d is not a member: pass the member's flags", pid)
	}
	return args[1:], nil
}

// sources describes which stores the plan replaces, and with which data.
func (c *recoverCommand) sources() []string {
	return append([]string{c.result.From}, c.Job.Plan.Names(restoreplan.Restore)...)
}

// isConfirmed reports whether a plan has the confirmed source, and replaces only confirmed stores.
// It may replace fewer, because a logical cluster can regain its quorum through its witness.
func isConfirmed(sources, confirmed []string) bool {
	return len(confirmed) > 0 && sources[0] == confirmed[0] && !slices.ContainsFunc(sources[1:],
		func(store string) bool { return !slices.Contains(confirmed[1:], store) })
}

// requestRecovery implements --at-restart.
func (c *recoverCommand) requestRecovery() error {
	request := restartRequest{
		recoverChoices: c.recoverChoices, AcceptedRisks: c.AcceptedRisks, Confirmed: c.sources(),
	}
	if err := request.save(c.Cfg.DataDir); err != nil {
		return err
	}
	fmt.Fprintf(c.out, "\n%s It repeats these checks, recovers, and logs the next steps.\n",
		restartAdvice)
	return nil
}

// recoverIfRequested carries out a request of --at-restart, once, and reports whether there was
// one. After a failure, the member starts with its previous data.
func recoverIfRequested(
	cmd *cobra.Command, flags *config.Config, member *node.Config,
) (found bool, err error) {
	dir := member.Server.DataDir
	path := filepath.Join(dir, recoverRequestFile)
	if os.Remove(filepath.Join(dir, recoveringFile)) == nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "kvorum: the requested recovery failed: it was "+
			"interrupted; request it again unless \"kvorum status\" shows a leader")
	}
	info, err := os.Stat(path)
	if diskerr.IsTemporary(err) {
		return false, fmt.Errorf("failed to look for a requested recovery: %w", err)
	} else if err != nil {
		return false, nil //nolint:nilerr // the member reports an unusable data directory
	}
	stop, err := member.ServeProbes("the member is recovering its data and is not ready yet")
	if err != nil {
		return true, err
	}
	defer stop()
	var request restartRequest
	data, err := bounded.ReadFile(path, maxRecoverInputBytes)
	err = cmp.Or(err, json.Unmarshal(data, &request))
	if time.Since(request.Time).Abs() > recoverRequestLife {
		err = cmp.Or(err, errors.New("the request has expired"))
	}
	if err == nil {
		err = request.execute(cmd, flags, member)
	}
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: the requested recovery failed: %v\n", err)
	}
	if diskerr.Of(err) == diskerr.Transient &&
		time.Since(info.ModTime()).Abs() < recoverRequestLife {
		return true, err // the next start retries, unless a recovery has begun
	}
	return true, removeRestartRequest(dir)
}

func (r restartRequest) execute(
	cmd *cobra.Command, flags *config.Config, member *node.Config,
) error {
	cfg := &member.Server
	if r.SetAside { // after a crash, the request is still there to complete the move
		c := setAsideCommand{atRestart: true}
		c.dataDir, c.logDir = cfg.DataDir, cfg.LogDir
		result, err := c.move(cmd.Context())
		if err == nil {
			fmt.Fprintln(cmd.ErrOrStderr(), result)
		}
		return err
	}
	begun := filepath.Join(cfg.DataDir, recoveringFile)
	if err := disk.Rename(vfs.Default, filepath.Join(cfg.DataDir, recoverRequestFile),
		begun); err != nil {
		return err
	}
	c := &recoverCommand{
		recoverChoices: r.recoverChoices, start: true, out: cmd.ErrOrStderr(),
		RestoreRun: backupcmd.RestoreRun{Yes: true, AcceptedRisks: r.AcceptedRisks},
		confirmed:  r.Confirmed,
	}
	return errors.Join(c.recover(cmd, flags, member), os.Remove(begun),
		disk.SyncDir(vfs.Default, cfg.DataDir))
}
