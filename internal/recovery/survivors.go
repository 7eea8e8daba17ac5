package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// FromSurvivors plans the clusters that are not in the plan yet, each from a Survey of its own.
// root is the survey of the root, and l its recovered database, or nil before that has been loaded.
func (c Clusters) FromSurvivors(ctx context.Context, root *Survey, l *restore.Loaded) error {
	o := root.options
	var records map[uint64]string
	if l != nil {
		records = l.Store.Catalog().Records
	}
	if c.Job.Plan.Stores[0].Action == restoreplan.Keep {
		// It may not have run since its own recovery.
		records = root.Sources[0].catalog.Records
	} else if len(records) > 0 {
		root.addMachines(ctx, inspect.MembersOf(l.Store.Members()))
	}
	stored, err1 := logical.StoredEntries(vfs.Default, o.DataDir)
	entries, err2 := logical.Entries(records, stored...)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	for _, e := range entries { // the plan so far rests on this machine's entries
		if l != nil && !slices.ContainsFunc(stored, func(own *logical.Entry) bool {
			return own.ID == e.ID && own.Version == e.Version
		}) {
			c.unplan(e.Name)
		}
	}
	for _, e := range entries {
		planned := slices.ContainsFunc(c.Job.Plan.Stores, func(s *restoreplan.Store) bool {
			return s.Name == e.Name
		})
		if e.Active() && !planned && (o.Cluster == "" || o.Cluster == e.Name) {
			c.Show("inspecting logical cluster %s", e.Name)
			c.recoverOne(ctx, root, e)
		}
	}
	if o.Cluster != "" && len(c.Job.Plan.Stores) == 1 {
		return usage.Errorf("%s has no active logical cluster named %q: check the name or, if the "+
			"cluster is deleted, run \"kvorum cluster undelete\" first", o.DataDir, o.Cluster)
	}
	return context.Cause(ctx)
}

// unplan removes a logical cluster from the plan.
func (c Clusters) unplan(name string) {
	p := c.Job.Plan
	p.Stores = slices.DeleteFunc(p.Stores, func(s *restoreplan.Store) bool {
		return s.Name == name
	})
	p.Losses = slices.DeleteFunc(p.Losses, func(loss string) bool {
		return strings.HasPrefix(loss, name+": ")
	})
}

func (c Clusters) recoverOne(ctx context.Context, root *Survey, e *logical.Entry) {
	s, from := root.surveyCluster(ctx, e, c.All), ""
	root.locks = append(root.locks, s.locks...)
	if root.options.Cluster != "" {
		from = root.options.From
	}
	source, err := s.result(s.chooseForCluster(from, root.options.From))
	conflict := s.Diagnose(err) == ResolveConflict
	if conflict {
		root.Conflicts = append(root.Conflicts, e.Name)
	}
	switch procedure := ProcedureOf(err); {
	case procedure == NoRecovery && conflict:
		c.note(e, restoreplan.Keep, "the copies have conflicting histories, and one side has a "+
			"quorum: compare them with \"kvorum conflict\"")
	case procedure == NoRecovery, procedure == StartMembers:
		c.note(e, restoreplan.Keep, "a quorum of this logical cluster survives")
		if procedure == StartMembers && s.Newest().State == Restorable {
			c.Job.Plan.Warn("%s: the archive has newer data than the members reported: if that "+
				"remains so, pass --cluster %[1]s and --from archive", e.Name)
		}
	case procedure == RecoverElsewhere:
		c.note(e, restoreplan.Elsewhere, fmt.Sprintf("machine %s has the newest copy: once it "+
			"belongs to a working root, stop it and run \"kvorum recover --all\" there",
			source.Name))
	case !c.All:
		c.note(e, restoreplan.Skip, "this logical cluster has lost its quorum, and is left out: "+
			"pass --all to recover it")
	case procedure == RestoreSnapshot && slices.ContainsFunc(s.Sources, (*Source).hasData):
		c.note(e, restoreplan.Fail, strings.Join(append(s.problems(),
			"select a copy with --from and --cluster "+e.Name), "; "))
	case procedure == RestoreSnapshot:
		c.note(e, restoreplan.Fail, "no copy was found: start its machines, pass --archive, or "+
			"delete the logical cluster and create it with --from-snapshot")
	case err != nil && from != "":
		c.note(e, restoreplan.Fail, err.Error())
	case procedure == ResolveCorruption:
		c.note(e, restoreplan.Fail,
			strings.Join(append(s.problems(), "pass --salvage and --cluster "+
				e.Name+" to recover what is readable, pass --archive, or delete the logical "+
				"cluster and create it with --from-snapshot"), "; "))
	case err != nil:
		c.note(e, restoreplan.Fail, strings.Join(append(s.problems(),
			err.Error()+" and --cluster "+e.Name), "; "))
	default:
		c.restoreHere(ctx, e, &restore.Job{
			Source: s.Data(source, nil), Highest: s.Highest, Later: s.Later(source),
			Fencing: s.Fencing(false),
		}, source.needsSalvage())
		if loss := s.witnessLoss(source); loss != "" {
			c.Job.Plan.Losses = append(c.Job.Plan.Losses, e.Name+": "+loss)
		}
		for _, loss := range s.lostWrites(source) {
			c.Job.Plan.Losses = append(c.Job.Plan.Losses, e.Name+": "+loss)
		}
	}
}

// surveyCluster derives the survey of a logical cluster from that of the machines.
func (s *Survey) surveyCluster(ctx context.Context, e *logical.Entry, withArchive bool) *Survey {
	out := &Survey{ClusterID: strconv.FormatUint(e.ID, 16), options: s.options, logical: true}
	for _, machine := range s.Sources {
		if !machine.isArchive && !machine.isOldCopy() {
			out.addCopy(machine, e)
		}
	}
	if out.newest == nil || !out.newest.usable() {
		out.members = nil
		for _, name := range e.Machines {
			out.members = append(out.members, memberops.Member{Name: name})
		}
	}
	known := len(s.Sources)
	s.addMachines(ctx, out.members) // a recovered root lists only those that have joined it
	for _, machine := range s.Sources[known:] {
		out.addCopy(machine, e)
	}
	// The copy of another cluster may have the addresses that are missing here.
	s.Sources = slices.DeleteFunc(s.Sources, (*Source).lacksAddress)
	for _, source := range out.Sources {
		source.ID = cmp.Or(source.ID, source.Name) // a machine has one member
		source.voter = slices.ContainsFunc(out.members, func(m memberops.Member) bool {
			return m.Name == source.Name && !m.Learner
		})
		if out.newest == nil && !source.usable() && slices.Contains(e.MovingFrom, source.Name) {
			source.voter = true // it may have acknowledged writes
		}
	}
	if !s.Rehearsal {
		out.addWitness(ctx)
	}
	if s.options.Archive != nil && withArchive {
		out.options.Archive = e.Archive(s.options.Archive)
		out.addArchive(ctx)
	}
	if out.needsOldCopies() {
		out.addOldCopiesOf(e)
	}
	out.findHighest()
	return out
}

func (s *Source) lacksAddress() bool { return s.remote && s.Location == "" }

// addCopy adds what a machine has of a logical cluster.
func (s *Survey) addCopy(machine *Source, e *logical.Entry) {
	source := &Source{
		Report: Report{Name: machine.Name, Location: machine.Location, State: Unusable},
		facts:  facts{remote: machine.remote},
	}
	p, hosted := machine.clusters[e.ID]
	switch {
	case hosted && p.Index != 0:
		source.State, source.hasQuorum, source.history = Running, p.Quorum, p.History
		source.Index, source.Term, source.Revision = p.Index, p.Term, p.Revision
		if p.Witness != nil {
			s.addWitnessed(source, p)
		}
	case hosted:
		source.fail(Unknown, errors.New("its member of the logical cluster does not run"))
	case machine.lacksAddress() && slices.Contains(e.Machines, machine.Name) &&
		!slices.ContainsFunc(s.Sources, (*Source).usable):
		source.fail(Unknown, errors.New("the machine is not a member of the root, and may still "+
			"have a copy"))
	case machine.clusters != nil, machine.State == Unreachable:
	case !machine.remote:
		dir, err := e.MemberDir(vfs.Default, machine.Location)
		if dir != "" {
			err = s.readDirectory(source, dir)
		}
		if err != nil {
			source.fail(Unknown, err)
		}
	case slices.Contains(e.Machines, machine.Name):
		source.fail(Unknown, errors.New("the machine does not report its logical clusters"))
	}
	if source.usable() && source.Revision < e.FirstRevision {
		source.replaced, source.hasQuorum, source.history = true, false, nil
		source.fail(Unusable, errors.New("an earlier recovery has replaced this copy"))
	}
	s.Sources = append(s.Sources, source)
}

// addWitnessed completes a running copy whose cluster has a witness. As for the root, only this
// machine's copy selects the witness, so that the plan is the same once the machine is stopped.
func (s *Survey) addWitnessed(source *Source, p bootstrap.ClusterPosition) {
	if source.ID = p.Member.String(); source.remote {
		return
	}
	source.witness, source.witnessVotes, s.newest = p.Witness, p.WitnessVotes, source
	for id, name := range p.Voters {
		s.members = append(s.members, memberops.Member{ID: id.String(), Name: name})
	}
}

// addMachines queries the members that are not among the sources yet.
func (s *Survey) addMachines(ctx context.Context, members []memberops.Member) {
	var wait sync.WaitGroup
	for _, m := range members {
		if s.options.Rehearsal || m.Name == "" ||
			slices.ContainsFunc(s.Sources, func(o *Source) bool { return o.Name == m.Name }) {
			continue
		}
		source := &Source{
			Report: Report{
				Name: m.Name, Location: strings.Join(m.PeerURLs, ","), State: Unreachable,
			},
			facts: facts{remote: true},
		}
		s.Sources = append(s.Sources, source)
		wait.Go(func() { source.query(ctx, s.options.Peers, m) })
	}
	wait.Wait()
}

// CheckGivenUp surveys the stores of which a plan gives up this machine's copy, and adds warnings.
// copies belong to the stores that follow the root.
func CheckGivenUp(ctx context.Context, o Options, p *restoreplan.Plan, copies []Copy) error {
	o.skipOldCopies = true // an operator may delete them on the same advice
	root, err := Inspect(ctx, o)
	if err != nil { // it must remain possible to move a broken directory
		p.Warn("failed to inspect the other members: %v", err)
		return context.Cause(ctx)
	}
	if own, _ := Copies(o.DataDir); len(own) > 0 && len(root.conflicting(root.Sources[0])) > 0 {
		p.Warn("logical clusters that the other side has recovered also lose this machine's " +
			"later writes when it rejoins; their files move to clusters/NAME-ID/former-*")
	}
	for i, store := range p.Stores {
		s := root
		if store.Action == restoreplan.Keep {
			continue
		} else if i > 0 {
			s = root.surveyCluster(ctx, copies[i-1].Entry, true)
		}
		if risk := s.riskOfGivingUp(); risk != "" {
			p.Warn("%s: %s", store.Name, risk)
		}
		s.Close()
	}
	return context.Cause(ctx)
}

// riskOfGivingUp returns "" if another source has the acknowledged writes of this machine's copy.
func (s *Survey) riskOfGivingUp() string {
	switch s.judgeOwnCopy() {
	case redundantCopy:
		return ""
	case conflictingCopy:
		return "this copy conflicts with " + strings.Join(s.conflicting(s.Sources[0]), ", ") +
			": keep its files until you have merged the keys that you need"
	}
	const risk = "this may be the newest copy, because no quorum and no source with its writes " +
		"was found: keep its files"
	if s.options.configured {
		return risk
	}
	return risk + ". To inspect the archive and peers that use TLS, pass --config-file"
}

// addOldCopiesOf adds the old copies of a logical cluster. One that was set aside together with
// the root has the same name as the root's, so that --from selects both.
func (s *Survey) addOldCopiesOf(e *logical.Entry) {
	machine := s.options.DataDir
	roots, rootsErr := datadir.ListOldCopies(vfs.Default, machine)
	former, formerErr := e.FormerCopies(vfs.Default, machine)
	err := errors.Join(rootsErr, formerErr)
	for _, c := range roots {
		dir, dirErr := e.MemberDir(vfs.Default, c.Path)
		more, moreErr := e.FormerCopies(vfs.Default, c.Path)
		former, err = append(former, more...), errors.Join(err, dirErr, moreErr)
		if dir != "" {
			c.Path = dir
			c.Superseded = false // the later member of the root may never have hosted this cluster
			s.addOldCopy(c, e.FirstRevision)
		}
	}
	for _, c := range former {
		s.addOldCopy(c, e.FirstRevision)
	}
	s.addUnlisted(err)
}
