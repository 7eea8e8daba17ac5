package inspect

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// EtcdReport is the result of inspecting an etcd data directory.
type EtcdReport struct {
	Directory string `json:"directory"`
	Cluster   string `json:"cluster_id"`
	Member    string `json:"member_id"`
	Name      string `json:"name"`
	// Storage is the storage version of the database. It is empty before etcd 3.6.
	Storage   string             `json:"storage_version"`
	Version   string             `json:"cluster_version"`
	Index     uint64             `json:"applied_index"`
	Revision  int64              `json:"revision"`
	Compacted int64              `json:"compact_revision"`
	Keys      int                `json:"keys"`
	Leases    int                `json:"leases"`
	Members   []memberops.Member `json:"members"`
	First     uint64             `json:"first_index"`
	Last      uint64             `json:"last_index"`
	Term      uint64             `json:"term"`
	Torn      string             `json:"torn,omitempty"`
	Damage    []string           `json:"damage"`
	// Unsupported describes intact data that a migration would lose. Kvorum refuses to start
	// on such a directory, so Damage repeats the text.
	Unsupported string `json:"unsupported,omitempty"`
}

// IsEtcdDir reports whether path is an etcd data directory that has not been migrated yet.
func IsEtcdDir(path string) bool {
	id, err := datadir.ReadIdentity(vfs.Default, path)
	return etcddir.Exists(vfs.Default, path) &&
		(errors.Is(err, datadir.ErrForeign) || err == nil && !id.Complete)
}

// CheckEtcd inspects an etcd data directory whose WAL may be in walDir. It returns an error only if
// etcd is running on the directory; other problems are listed in the report.
func CheckEtcd(path, walDir string) (*EtcdReport, error) {
	r := &EtcdReport{Directory: path, Members: []memberops.Member{}, Damage: []string{}}
	dir, err := etcddir.Open(vfs.Default, path, walDir)
	if errors.Is(err, etcddir.ErrInUse) {
		return nil, err
	}
	if err == nil {
		defer dir.Close()
		err = r.read(dir)
	}
	if err != nil {
		r.Damage = append(r.Damage, textutil.OneLine(err.Error()))
	}
	if errors.Is(err, etcddir.ErrUnsupported) {
		r.Unsupported = r.Damage[0]
	}
	return r, nil
}

func (r *EtcdReport) read(dir *etcddir.Directory) error {
	log, db := dir.Log, dir.Database
	r.Cluster, r.Member = memberops.ID(log.Cluster), memberops.ID(log.Member)
	r.Index, r.First, r.Last, r.Term, r.Torn = dir.Index, log.First, log.Last, log.Term, log.Torn
	for _, m := range dir.Members {
		if m.ID == log.Member {
			r.Name = m.Name
		}
		r.Members = append(r.Members, memberops.Member{
			ID: memberops.ID(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
			Learner: m.IsLearner,
		})
	}
	s, err := db.Status(nil)
	if err != nil {
		return err
	}
	r.Storage, r.Revision, r.Keys = s.Version, s.Revision, s.Keys
	head, err1 := db.Head()
	var err2 error
	r.Version, err2 = db.ClusterVersion()
	r.Compacted = max(head.ScheduledCompact, head.FinishedCompact)
	err3 := db.Leases(func(etcdsnap.Lease) error { r.Leases++; return nil })
	return errors.Join(err1, err2, err3, dir.CheckContents())
}

// Print prints the report in human-readable form.
func (r *EtcdReport) Print(out io.Writer) {
	var t terminal.Table
	t.Add("directory", r.Directory+" (etcd data directory)")
	if r.Member != "" {
		t.Add("member", r.Member+" ("+r.Name+")")
		t.Add("cluster", r.Cluster+", version "+r.Version)
		t.Add("log", fmt.Sprintf("entries %d to %d, in term %d", r.First, r.Last, r.Term))
		if r.Torn != "" {
			t.Add("", "torn tail left by a crash: "+r.Torn)
		}
		t.Add("database", fmt.Sprintf("entry %d, revision %d, compacted %d, %s, %s", r.Index,
			r.Revision, r.Compacted, textutil.Pluralize(r.Keys, "key"),
			textutil.Pluralize(r.Leases, "lease")))
	}
	t.Print(out)
	if len(r.Members) > 0 {
		fmt.Fprintln(out)
		printMemberRows(out, r.Members)
	}
	fmt.Fprintln(out)
	for _, d := range r.Damage {
		if d == r.Unsupported {
			fmt.Fprintln(out, "CANNOT MIGRATE: "+d)
		} else {
			fmt.Fprintln(out, "CORRUPT: "+d)
		}
	}
	if len(r.Damage) == 0 && r.Last > r.Index {
		fmt.Fprintf(out, "The members and keys above are those at entry %d. Kvorum replays the "+
			"later entries at startup,\nand requests etcd's exact version if an outcome depends "+
			"on it.\n", r.Index)
	}
	if len(r.Damage) == 0 {
		fmt.Fprintln(out,
			"No problems found. "+
				"Kvorum migrates this directory when it is started with etcd's flags.")
	}
}
