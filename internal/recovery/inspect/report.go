package inspect

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Report is the result of inspecting a data directory. Log and State are filled in as far as they
// could be read, and Damage lists the problems found.
type Report struct {
	Directory string       `json:"directory"`
	Cluster   string       `json:"cluster_id"`
	Member    string       `json:"member_id"`
	Name      string       `json:"name"`
	Started   bool         `json:"started"`
	Log       *LogReport   `json:"log,omitempty"`
	State     *StateReport `json:"state,omitempty"`
	Host      *HostReport  `json:"host_state,omitempty"` // replaces State for package host
	Damage    []string     `json:"damage"`
	// Salvageable is set if there is corruption that a salvage can handle. It has what is known of
	// the database's metadata.
	Salvageable *StateReport `json:"-"`
	// LogLost is set if the Raft log is corrupt, unreadable, missing or incomplete.
	LogLost bool `json:"-"`

	isHost bool
}

// LogReport describes the Raft log in "kvorum inspect -o json".
type LogReport struct {
	First         uint64 `json:"first_index"`
	Last          uint64 `json:"last_index"`
	LastTerm      uint64 `json:"last_term"`
	Term          uint64 `json:"term"`
	Vote          string `json:"voted_for"`
	Commit        uint64 `json:"committed_index"`
	Starts        uint64 `json:"starts"`
	Segments      int    `json:"segments"`
	Records       int    `json:"records"`
	Entries       int    `json:"entries"`
	ConfigChanges int    `json:"configuration_changes"`
	Bytes         int64  `json:"bytes"`
	EndFile       string `json:"end_file"`
	EndOffset     int64  `json:"end_offset"`
}

// StateReport describes the database in "kvorum inspect -o json".
type StateReport struct {
	Database       string             `json:"database"`
	StagedIndex    uint64             `json:"staged_index,omitempty"`
	Index          uint64             `json:"applied_index"`
	Term           uint64             `json:"term"`
	Version        string             `json:"cluster_version"`
	Members        []memberops.Member `json:"members"`
	Alarms         []string           `json:"alarms"`
	Authentication bool               `json:"authentication"`
	Users          int                `json:"users"`
	Roles          int                `json:"roles"`
	Leases         int                `json:"leases"`
	Revision       int64              `json:"revision"`
	Compacted      int64              `json:"compact_revision"`
	Keys           int                `json:"keys"`
	LogicalBytes   int64              `json:"db_size_bytes"`
	DiskBytes      uint64             `json:"disk_bytes"`
	Hash           string             `json:"hash"`
	// Witness is nil if the cluster has never had one. WitnessVotes is false while it is suspended.
	Witness      *store.WitnessSetting `json:"-"`
	WitnessVotes bool                  `json:"-"`
	// Rehearsal is set if the cluster was restored as a rehearsal.
	Rehearsal bool          `json:"rehearsal,omitempty"`
	Catalog   store.Catalog `json:"-"`
}

// Check verifies the Raft log and the database. A problem in one does not prevent checking the
// other.
func Check(dir *Directory) *Report {
	id := dir.Identity
	r := &Report{
		Directory: dir.Path, Cluster: fmt.Sprintf("%x", id.Cluster), Member: id.Member.String(),
		Name: id.Name, Started: id.Complete, Damage: []string{}, isHost: dir.IsHost(),
	}
	if id.Complete {
		r.read(dir)
	}
	return r
}

func (r *Report) read(dir *Directory) {
	log, err := dir.Log(nil)
	r.Log = logReportOf(log)
	if dir.LacksLogDisk(dir.fs) {
		err = fmt.Errorf("%w: check that the disk of --wal-dir is mounted", err)
	}
	r.damage(err)
	if dir.IsHost() {
		r.checkLogCovers(log, r.readHost(dir))
		return
	}
	r.LogLost = datadir.IsLogLost(err)
	known, corrupt := r.readState(dir, log)
	if known != nil && (corrupt && err == nil || r.LogLost && known.Index > 0) {
		r.Salvageable = known
	}
}

// readState verifies the database, and returns what is known of its metadata, or nil.
func (r *Report) readState(dir *Directory, log Log) (known *StateReport, corrupt bool) {
	state, err := dir.State()
	if r.damage(err); errors.Is(err, store.ErrDamaged) {
		if metadata, err := store.InspectCorrupt(dir.storeOptions()); err == nil {
			return stateReportOf(metadata), true
		}
	}
	if err != nil {
		return nil, false
	}
	r.damage(state.Changes(func(mvcc.Change) error { return nil }))
	r.State = stateReportOf(state)
	at := uint64(state.Position.Index)
	r.checkLogCovers(log, at)
	if corrupt = at < log.Truncated && state.Staged == 0; corrupt {
		r.damage(fmt.Errorf("the database has lost its newest files: it ends at entry %d, but the "+
			"Raft log starts after entry %d", at, log.Truncated))
	}
	r.damage(state.Close())
	return r.State, corrupt
}

// checkLogCovers checks that the log reaches the applied index at.
func (r *Report) checkLogCovers(log Log, at uint64) {
	if log.Last < at && len(r.Damage) == 0 {
		r.LogLost = true
		r.Damage = append(r.Damage,
			fmt.Sprintf("the Raft log ends at entry %d, but the database has applied entries up "+
				"to %d: the log does not belong to this database", log.Last, at))
	}
}

func (r *Report) damage(err error) {
	if err != nil {
		r.Damage = append(r.Damage, textutil.OneLine(err.Error()))
	}
}

// Print prints the report in human-readable form.
func (r *Report) Print(out io.Writer) {
	var t terminal.Table
	t.Add("directory", r.Directory)
	t.Add("member", r.Member+" ("+r.Name+")")
	t.Add("cluster", r.Cluster)
	if !r.Started {
		t.Add("started", "no: the first start was interrupted; the next start initializes the "+
			"directory again")
	}
	if r.Log != nil {
		r.Log.add(&t)
	}
	if r.State != nil {
		r.State.add(&t)
		if r.Log != nil && r.Log.Last > r.State.Index {
			t.Add("unapplied", fmt.Sprintf("%s of the log; the member applies committed entries "+
				"at its next start", textutil.Pluralize(r.Log.Last-r.State.Index, "entry")))
		}
	}
	if r.Host != nil {
		r.Host.add(&t)
	}
	t.Print(out)
	unverified := r.Host != nil && r.Host.Database != ""
	if r.Host != nil && !unverified {
		fmt.Fprintln(out)
		r.Host.printMembers(out)
	}
	if r.State != nil {
		fmt.Fprintln(out)
		printMemberRows(out, r.State.Members)
	}
	fmt.Fprintln(out)
	for _, d := range r.Damage {
		fmt.Fprintln(out, "CORRUPT: "+d)
	}
	if len(r.Damage) == 0 && unverified {
		fmt.Fprintln(out, "No corruption found in the Raft log.")
		return
	}
	if len(r.Damage) == 0 {
		fmt.Fprintln(out, "No corruption found.")
		return
	}
	if r.isHost {
		fmt.Fprintln(out, "Do not start a member on this directory. Move it away, and start the "+
			"member with --join.")
		return
	}
	if r.Salvageable != nil && !r.LogLost {
		fmt.Fprintln(out, "The Raft log is intact. Start the member and run \"kvorum member "+
			"repair\" or, if this is the only copy, run \"kvorum recover --salvage\".")
		return
	}
	fmt.Fprintln(out,
		"Do not start a member on this directory. Keep a copy of it, and check the other members "+
			"with \"kvorum status\".")
	if r.Salvageable != nil {
		fmt.Fprintln(out, "If this is the only copy, do not empty the directory: "+
			"run \"kvorum recover --salvage\".")
	}
}

func printMemberRows(out io.Writer, members []memberops.Member) {
	var t terminal.Table
	t.Add("ID", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER")
	for _, m := range members {
		t.Add(m.ID, memberops.Name(m.Name), strings.Join(m.PeerURLs, ","),
			strings.Join(m.ClientURLs, ","), strconv.FormatBool(m.Learner))
	}
	t.Print(out)
}

func (l *LogReport) add(t *terminal.Table) {
	t.Add("log",
		fmt.Sprintf("entries %d to %d, last entry in term %d; current term %d, voted for %s, "+
			"commit index at least %d", l.First, l.Last, l.LastTerm, l.Term, l.Vote, l.Commit))
	t.Add("",
		fmt.Sprintf("%s, %s, %s read (configuration changes: %d), %s, %s",
			textutil.Pluralize(l.Segments, "segment"), textutil.Pluralize(l.Records, "record"),
			textutil.Pluralize(l.Entries, "entry"), l.ConfigChanges, terminal.Size(l.Bytes),
			textutil.Pluralize(l.Starts, "start")))
	t.Add("", fmt.Sprintf("ends in %s at offset %d", l.EndFile, l.EndOffset))
}

func (s *StateReport) add(t *terminal.Table) {
	t.Add("state",
		fmt.Sprintf("entry %d of term %d, in %s, %s on disk", s.Index, s.Term, s.Database,
			terminal.Size(int64(s.DiskBytes))))
	if s.StagedIndex != 0 {
		t.Add("", fmt.Sprintf("a received snapshot at entry %d is waiting to be installed",
			s.StagedIndex))
	}
	t.Add("",
		fmt.Sprintf("revision %d, compacted %d, %s, %s, hash %s", s.Revision, s.Compacted,
			textutil.Pluralize(s.Keys, "key"), terminal.Size(s.LogicalBytes), s.Hash))
	t.Add("",
		fmt.Sprintf("%s, authentication %s, %s, %s", textutil.Pluralize(s.Leases, "lease"),
			onOff(s.Authentication), textutil.Pluralize(s.Users, "user"),
			textutil.Pluralize(s.Roles, "role")))
	t.Add("cluster version", s.Version)
	if len(s.Alarms) > 0 {
		t.Add("alarms", strings.Join(s.Alarms, ", "))
	}
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func logReportOf(l Log) *LogReport {
	vote := "nobody"
	if l.Vote != 0 {
		vote = memberops.ID(l.Vote)
	}
	return &LogReport{
		First: l.First, Last: l.Last, LastTerm: l.LastTerm, Term: l.Term, Vote: vote,
		Commit: l.Commit, Starts: l.Starts, Segments: l.Segments, Records: l.Records,
		Entries: l.Entries, ConfigChanges: l.ConfigChanges, Bytes: l.Bytes, EndFile: l.EndSegment,
		EndOffset: l.EndOffset,
	}
}

func stateReportOf(in *store.Inspection) *StateReport {
	s := &StateReport{
		Database: in.Database, StagedIndex: uint64(in.Staged), Index: uint64(in.Position.Index),
		Term: uint64(in.Position.Term), Version: "not decided",
		Alarms: []string{}, Authentication: in.Auth, Users: in.Users, Roles: in.Roles,
		Leases: in.Leases, Revision: in.Revision, Compacted: in.Compacted,
		Keys: in.Keys, LogicalBytes: in.LogicalBytes, DiskBytes: in.DiskBytes,
		Hash: fmt.Sprintf("%016x", in.Hash),

		Witness: in.Witness, WitnessVotes: in.Position.Config.Witness != 0,
		Rehearsal: in.Rehearsal, Catalog: in.Catalog, Members: MembersOf(in.Members),
	}
	if in.Version != (store.Version{}) {
		s.Version = in.Version.Release().String()
	}
	for _, a := range in.Alarms {
		s.Alarms = append(s.Alarms, fmt.Sprintf("%s of member %s", a.Alarm,
			memberops.ID(a.MemberID)))
	}
	return s
}

// MembersOf converts the rows of a member table.
func MembersOf(rows []store.Member) (all []memberops.Member) {
	for _, m := range rows {
		all = append(all, memberops.Member{
			ID: m.ID.String(), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
			Learner: m.IsLearner,
		})
	}
	return all
}
