package servecmd

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/recovery"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// recover inspects the cluster, prints the plan, and carries it out after the confirmation.
func (c *recoverCommand) recover(
	cmd *cobra.Command, flags *config.Config, cfg *node.Config,
) error {
	defer cmdutil.ExitIfCanceled(cmd.Context())() // a recovery survives a crash at any point
	defer c.Begin(cmd, flags, cfg.Server)()
	survey, err := c.inspect(cfg)
	if err != nil {
		return err
	}
	defer survey.Close()
	c.result.Survey = survey
	survey.Print(c.out)
	if err := c.plan(survey); err != nil {
		fmt.Fprintf(c.out, "Procedure: %s\n", c.result.Procedure)
		return err
	}
	if c.confirmed != nil && !isConfirmed(c.sources(), c.confirmed) {
		c.PrintPlan(c.out)
		return errors.New("the plan has changed since it was confirmed: request it again")
	}
	if survey.Empty {
		err = c.restoreEmpty(survey)
	} else {
		err = c.recoverInPlace(survey)
	}
	if f := c.Job.Fencing; f != nil && f.WitnessFenced {
		c.result.WitnessFenced = true
		fmt.Fprintln(c.out, "\nFenced the witness, so that the former members cannot use it.")
	}
	c.PrintWarnings(c.out)
	c.result.Warnings = c.Job.Plan.Warnings
	switch {
	case errors.Is(err, witnessctl.ErrFenced):
		return recovery.SecondRecovery(err)
	case err != nil && cmd.Context().Err() != nil:
		return errors.New("interrupted: run the command again")
	case err != nil:
		return err
	case c.DryRun:
	case c.atRestart:
		return c.requestRecovery()
	default:
		c.printResult()
		err = removeRestartRequest(c.Cfg.DataDir) // it would apply to the recovered data
	}
	return errors.Join(err, c.Job.Plan.Err())
}

func (c *recoverCommand) inspect(nodeCfg *node.Config) (survey *recovery.Survey, err error) {
	cfg := &c.Cfg
	o, err := recovery.OptionsOf(nodeCfg)
	if err != nil {
		return nil, err
	}
	o.Survivors, o.IgnoreFence, o.Cluster, o.From = c.Survivors, c.IgnoreFence, c.Cluster, c.From
	o.MayRun, o.Rehearsal, o.Salvage = c.DryRun || c.atRestart, c.Rehearsal, c.Salvage
	c.Bar.Show("inspecting the members and the archive")
	defer c.Bar.End()
	if survey, err = recovery.Inspect(c.Cmd.Context(), o); err != nil {
		return nil, err
	}
	if c.Cluster != "" && !o.MayRun { // --from overrides a copy that could not be inspected
		if err := checkClustersStopped(o.DataDir); err != nil {
			survey.Close()
			return nil, err
		}
	}
	name, urls := survey.Self()
	cfg.Name, cfg.InitialCluster = name, map[string][]string{name: urls}
	return survey, nil
}

// plan selects the source of each store. It returns an error if nothing can be recovered here.
func (c *recoverCommand) plan(survey *recovery.Survey) error {
	job, root := c.Job, c.Job.Plan.Stores[0]
	job.Fencing, job.Highest = survey.Fencing(c.Fence), survey.Highest
	if job.Fencing != nil {
		job.Fencing.AllowUnfenced = c.AllowUnfenced
	}
	job.Plan.Rehearsal = survey.Rehearsal
	source, refused := survey.Choose(c.From)
	c.result.Procedure = survey.Diagnose(refused)
	switch procedure := recovery.ProcedureOf(refused); {
	case c.Cluster != "" && survey.Empty:
		return usage.Errorf("--cluster requires the data directory of a member of the root")
	case c.Cluster != "":
		root.Action, refused = restoreplan.Keep, errors.New("the logical cluster was not recovered")
	case !survey.Empty && (procedure == recovery.NoRecovery ||
		procedure == recovery.StartMembers && c.All): // the root may need this stopped member
		root.Action = restoreplan.Keep
	case refused != nil:
		return refused
	default:
		job.Source = survey.Data(source, cmdutil.ByteProgress(c.Bar, "restored"))
		job.Later = append(job.Later, survey.Later(source)...)
		c.previews = survey.NeedsPreview(source) && !c.atRestart
		c.leavesWrites = survey.LeavesWritesBehind(source)
		job.Plan.Losses = survey.Losses(source)
		c.result.From, c.result.Losses = source.Name, job.Plan.Losses
		if err := job.Estimate(c.Cmd.Context()); err != nil {
			return err
		}
	}
	if c.result.Plan = job.Plan; survey.Empty { // the catalog is in the archive
		return nil
	}
	if err := c.planClusters(survey, nil); err != nil {
		return err
	}
	switch {
	case root.Action == restoreplan.Restore || len(job.Plan.Names(restoreplan.Restore)) > 0:
		c.result.Procedure = recovery.Recover
		return nil
	case len(job.Plan.Names(restoreplan.Elsewhere)) > 0:
		c.result.Procedure = recovery.RecoverElsewhere
		refused = errors.New("the data to recover is on another machine")
	case len(survey.Conflicts) > 0:
		c.result.Procedure = recovery.ResolveConflict
		refused = errors.Join(fmt.Errorf("the copies of %s have conflicting histories: compare "+
			"them with \"kvorum conflict\"", strings.Join(survey.Conflicts, ", ")), job.Plan.Err())
	case len(job.Plan.Names(restoreplan.Skip)) > 0:
		c.result.Procedure = recovery.Recover
		refused = errors.New("the root has a quorum, but logical clusters do not: pass --all")
	case job.Plan.Err() != nil:
		c.result.Procedure, refused = recovery.Undetermined, job.Plan.Err()
	}
	if len(job.Plan.Stores) > 1 {
		c.PrintPlan(c.out)
	}
	return refused
}

// review completes the plan with the members and the logical clusters in the recovered data.
func (c *recoverCommand) review(survey *recovery.Survey, l *restore.Loaded) error {
	if err := survey.Reconsider(c.Cmd.Context(), l); err != nil {
		c.result.Procedure, c.result.Plan = survey.Diagnose(err), nil
		c.Bar.End()
		survey.Print(c.out)
		fmt.Fprintf(c.out, "Procedure: %s\n", c.result.Procedure)
		return err
	}
	return c.planClusters(survey, l)
}

func (c *recoverCommand) planClusters(survey *recovery.Survey, l *restore.Loaded) error {
	// In a rehearsal, a copy that was left as it is would connect to the original's machines.
	all := c.All || c.Cluster != "" || c.Rehearsal
	return c.Clusters(all).FromSurvivors(c.Cmd.Context(), survey, l)
}

// approve prints the plan, and has it confirmed.
func (c *recoverCommand) approve() error {
	c.Bar.End()
	fmt.Fprintf(c.out, "Procedure: %s\n\n", c.result.Procedure)
	if c.result.From != "" {
		fmt.Fprintf(c.out, "Plan: turn %q into a single-member cluster with the data of %s.\n",
			c.Cfg.Name, c.result.From)
	}
	unfenced := c.checkWitness()
	if unfenced != nil && c.DryRun {
		c.Job.Plan.Warn("%v", unfenced)
	}
	if c.PrintPlan(c.out); c.DryRun {
		return nil
	}
	if unfenced != nil {
		return unfenced
	}
	return cmdutil.Confirm(c.Cmd, c.Yes, "Make sure that the lost members stay down.")
}

// checkWitness returns an error if the survey shows that the root's fence will fail. With
// --at-restart, the fence itself would report that only in the member's log.
func (c *recoverCommand) checkWitness() error {
	w, f := c.result.Survey.Witness, c.Job.Fencing
	mustFence := f != nil && !f.AllowUnfenced && c.Job.Plan.Stores[0].Action == restoreplan.Restore
	if !mustFence || w == nil || w.State != string(recovery.Unreachable) {
		return nil
	}
	return fmt.Errorf("cannot fence the witness at %s (%s). %s", w.Location, w.Problem,
		restore.UnfencedRemedy)
}

func (c *recoverCommand) recoverInPlace(survey *recovery.Survey) (err error) {
	survivor := restore.Survivor{
		DataDir: c.Cfg.DataDir, LogDir: c.Cfg.LogDir, PeerURLs: c.Cfg.InitialCluster[c.Cfg.Name],
		Name: c.Cfg.Name, Store: c.Cfg.RestoreOptions(),
	}
	if short := survivor.CheckSpace(); short != nil && c.result.From != "" {
		c.Job.Plan.Warn("%v", short)
	}
	if !c.previews {
		if err := c.approve(); err != nil || c.DryRun || c.atRestart {
			return err
		}
	}
	// The recovered catalog can have logical clusters that this machine has never seen.
	c.Job.Review = func(l *restore.Loaded) error {
		planned := slices.Clone(c.Job.Plan.Stores)
		err := c.review(survey, l)
		if err == nil && c.previews {
			return c.approve()
		}
		if !slices.Equal(c.Job.Plan.Stores, planned) {
			fmt.Fprintln(c.out, "\nThe recovered data has a newer list of logical clusters:")
			c.PrintPlan(c.out)
		}
		return err
	}
	if c.DryRun {
		return c.Create(restore.Member{Store: c.Cfg.RestoreOptions()})
	}
	c.Bar.Show("recovering the data")
	c.result.Kept, err = survivor.Recover(c.Cmd.Context(), c.Job)
	return err
}

// restoreEmpty restores the archive or an old copy into an empty data directory.
func (c *recoverCommand) restoreEmpty(survey *recovery.Survey) error {
	if c.atRestart || c.DryRun && c.pid != 0 { // a pod has no space for a temporary database
		return c.approve()
	}
	cfg := c.Cfg
	cfg.InitialClusterToken = rand.Text() // former members must not recognize the cluster
	target, err := member.RestoreTarget(cfg)
	if err != nil {
		return err
	}
	c.Job.Review = func(l *restore.Loaded) error {
		if err := c.review(survey, l); err != nil {
			return err
		}
		return c.approve()
	}
	return c.Create(target)
}

func (c *recoverCommand) printResult() {
	r, plan := &c.result, c.Job.Plan
	if root := plan.Stores[0]; root.Action == restoreplan.Restore {
		r.Revision, r.NewRevision, r.Keys = root.Revision, root.NextRevision, root.Contents.Keys
		fmt.Fprintf(c.out, "\nRecovered %s at revision %d. The cluster resumes at revision %d.\n",
			textutil.Pluralize(r.Keys, "key"), r.Revision, r.NewRevision)
	}
	if n := len(plan.Names(restoreplan.Restore)); n > 0 {
		fmt.Fprintf(c.out, "Recovered %s.\n", textutil.Pluralize(n, "logical cluster"))
	}
	for _, s := range plan.Stores[1:] { // the plan may lack them
		s.Salvaged.Print(c.out, s.Name)
	}
	if r.Kept != "" && c.leavesWrites {
		fmt.Fprintf(c.out, "The previous data is in %s. Keep it: it can have writes that the "+
			"recovered cluster lacks.\n", r.Kept)
	} else if r.Kept != "" {
		fmt.Fprintf(c.out, "The previous data is in %s; delete it when the cluster is healthy.\n",
			r.Kept)
	}
	fmt.Fprintln(c.out, "\nNext steps:")
	for i, step := range c.nextSteps() {
		fmt.Fprintf(c.out, "  %d. %s\n", i+1, step)
	}
}

func (c *recoverCommand) nextSteps() (steps []string) {
	plan := c.Job.Plan
	if !c.start && c.Rehearsal {
		steps = []string{"Start the copy with these flags, at other addresses than the original."}
	} else if !c.start {
		steps = []string{"Start this member as usual, for example with \"systemctl start kvorum\"."}
	}
	replacesRoot := !c.Rehearsal && plan.Stores[0].Action == restoreplan.Restore
	if replacesRoot {
		steps = append(steps, rejoinStep)
	}
	if names := plan.Names(restoreplan.Elsewhere); len(names) > 0 {
		steps = append(steps, fmt.Sprintf("Recover the logical clusters %s on the machines that "+
			"the plan names.", strings.Join(names, ", ")))
	}
	steps = append(steps, "Verify the cluster with \"kvorum status\".")
	if !replacesRoot || plan.Rehearsal || c.Cfg.Witness != "" {
		return steps
	}
	for _, w := range slices.Backward(c.Job.Fencing.Witnesses) {
		if w.Setting.ID != 0 {
			return append(steps, fmt.Sprintf("Add a new witness with \"kvorum witness add %s\", "+
				"unless a member runs with --witness.", textutil.ShellWord(w.Setting.Location)))
		}
	}
	return steps
}

const rejoinStep = "On each other machine, stop the member, run \"kvorum set-aside DIR\" (which " +
	"keeps its logical clusters), and start it with --join and the peer URL of this member."
