package migration

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// ErrBlocked is returned, wrapped, if a check fails when a member starts.
var ErrBlocked = errors.New("the migration from etcd is blocked")

// queryTimeout limits the queries to one member. Some of them wait for a quorum.
var queryTimeout = 2 * time.Second

var errNoClientURL = errors.New("no etcd member responded at its client URLs, which may require " +
	`other TLS files than the peer URLs: run "kvorum migrate check"`)

// Preflight describes a member that is about to take part in an etcd cluster for the first time. It
// has no client credentials, so it uses only what etcd serves without them.
type Preflight struct {
	FS      vfs.FS
	DataDir string
	// Memory.LimitBytes is 0 if the member has no limit.
	Memory     Memory
	PeerTLS    func() *tls.Config
	PeerDialer net.Dialer
	Logger     *slog.Logger
}

// CheckJoin checks a member without data. others are the other members of the cluster.
func (s Preflight) CheckJoin(ctx context.Context, others []etcdsnap.Member) error {
	return s.enforce(s.query(ctx, others))
}

// CheckDirectory checks a member that replaces etcd. It implements Target.Preflight.
func (s Preflight) CheckDirectory(from *etcddir.Directory) error {
	var others []etcdsnap.Member
	for _, m := range from.Members {
		if m.ID != from.Log.Member {
			others = append(others, etcdsnap.Member{
				ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
				IsLearner: m.IsLearner,
			})
		}
	}
	facts := s.query(context.Background(), others)
	// The directory may be outdated, so the responses of the other members take precedence.
	if facts.Alarms.Unknown != nil {
		alarms, err := from.Database.Alarms()
		facts.Alarms = Fact[[]string]{Unknown: err}
		for _, a := range alarms {
			facts.Alarms.Value = append(facts.Alarms.Value, "alarm "+a.Alarm.String())
		}
	}
	if facts.Downgrading.Unknown != nil {
		target, err := from.Database.DowngradeTarget()
		facts.Downgrading = Fact[bool]{target != "", err}
	}
	// A first start has rejected v2 data already. After a rollback, the member may have Kvorum
	// peers that wait for it, and only an etcd member can delete the data.
	if facts.Data = nil; len(facts.otherEtcd()) > 0 {
		facts.Data = from.CheckContents()
	}
	facts.Disk = s.disk(from.Database.SizeBytes())
	if err := s.enforce(facts); err != nil {
		return fmt.Errorf("%w; until then, start etcd on this member again", err)
	}
	return nil
}

// enforce returns the failed checks as an error, and logs the other problems.
func (s Preflight) enforce(facts Facts) error {
	var failed []string
	rolling := len(facts.otherEtcd()) > 0
	for _, f := range facts.Check() {
		switch {
		case f.Result == Failed:
			failed = append(failed, f.Detail)
		case f.Result == OK, f.Check == "memory" && s.Memory.LimitBytes == 0:
		case !rolling && (f.Result == Unchecked || f.Check == "health"):
			// The other members are expected to be down during an offline migration.
		default:
			s.Logger.Warn("a check before the migration from etcd did not pass", "check", f.Check,
				"result", string(f.Result), "detail", f.Detail)
		}
	}
	if failed != nil {
		return fmt.Errorf("%w: %s", ErrBlocked, strings.Join(failed, "; "))
	}
	return nil
}

// disk returns the free space for the data directory, which may not exist yet.
func (s Preflight) disk(databaseBytes int64) Fact[Disk] {
	for dir := s.DataDir; ; dir = s.FS.PathDir(dir) {
		usage, err := disk.Usage(s.FS, dir)
		if _, missing := s.FS.Stat(dir); !diskerr.IsAbsent(missing) || dir == s.FS.PathDir(dir) {
			return Fact[Disk]{Disk{databaseBytes, int64(usage.AvailBytes)}, err}
		}
	}
}

// query returns the facts that the other members report.
func (s Preflight) query(ctx context.Context, others []etcdsnap.Member) Facts {
	client := etcdpeer.NewClient(s.PeerTLS, s.PeerDialer)
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	reports := make([]report, len(others))
	var wait sync.WaitGroup
	for i, m := range others {
		wait.Go(func() { reports[i].query(ctx, client, m) })
	}
	wait.Wait()
	facts := Facts{
		Starting: true,
		Members: Fact[[]CheckedMember]{
			Value: []CheckedMember{{Self: true, Runs: memberspb.RunsKvorum}},
		},
		Alarms: Fact[[]string]{Unknown: errNoClientURL},
		Disk:   Fact[Disk]{Unknown: errNoClientURL},
		Memory: Fact[Memory]{Value: s.Memory},
	}
	facts.Downgrading.Unknown = errors.New("no etcd member with a quorum responded")
	if s.Memory.LimitBytes == 0 {
		facts.Memory.Unknown = errors.New("the member has no memory limit")
	}
	for _, r := range reports {
		facts.Members.Value = append(facts.Members.Value, r.CheckedMember)
		if r.downgrading != nil {
			facts.Downgrading = Fact[bool]{Value: facts.Downgrading.Value || *r.downgrading}
		}
		if r.alarms != nil {
			facts.Alarms = Fact[[]string]{Value: append(facts.Alarms.Value, r.alarms...)}
		}
		if r.v2Key != "" {
			facts.Data = etcddir.V2KeyError(r.v2Key)
		}
		if r.databaseBytes > facts.Disk.Value.DatabaseBytes {
			facts.Disk = s.disk(r.databaseBytes)
		}
	}
	return facts
}

// report is what one member has reported. The fields are zero if it did not respond.
type report struct {
	CheckedMember
	downgrading   *bool
	alarms        []string
	v2Key         string // only a member with --enable-v2 reports its v2 keys
	databaseBytes int64
}

func (r *report) query(ctx context.Context, client *etcdpeer.Client, m etcdsnap.Member) {
	r.CheckedMember = CheckedMember{
		Name: cmp.Or(m.Name, fmt.Sprintf("%x", m.ID)), Learner: m.IsLearner,
		Runs: memberspb.RunsUnknown,
	}
	var v etcdpeer.Version
	i := slices.IndexFunc(m.PeerURLs, func(url string) bool {
		v, r.Unhealthy.Value = client.Version(ctx, url)
		return r.Unhealthy.Value == nil
	})
	if i < 0 {
		return
	}
	if r.Runs = memberspb.RunsKvorum; v.Kvorum != nil {
		return
	}
	r.Runs, r.Version, r.ClusterVersion = memberspb.RunsEtcd, v.Server, v.Cluster
	var wait sync.WaitGroup
	defer wait.Wait()
	wait.Go(func() {
		if enabled, err := client.DowngradeEnabled(ctx, m.PeerURLs[i]); err == nil {
			r.downgrading = &enabled
		}
	})
	// anyClientURL runs a query in the background, until it succeeds at one client URL.
	anyClientURL := func(query func(url string) error) {
		wait.Go(func() {
			_ = slices.ContainsFunc(m.ClientURLs, func(u string) bool { return query(u) == nil })
		})
	}
	anyClientURL(func(url string) (err error) {
		r.alarms, err = client.Alarms(ctx, url)
		return err
	})
	anyClientURL(func(url string) (err error) {
		r.databaseBytes, err = client.DatabaseBytes(ctx, url)
		return err
	})
	anyClientURL(func(url string) (err error) {
		r.v2Key, err = client.FirstV2Key(ctx, url)
		return err
	})
}
