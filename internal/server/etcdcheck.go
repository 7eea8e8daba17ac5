package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/migration/etcddir"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/migration/etcdpeer"
)

// Before a member first takes part in a running etcd cluster, it repeats the checks of "kvorum
// migrate check" that concern the cluster. If no etcd member responds, the migration is offline.

// ErrMigrationBlocked is returned, wrapped, if a member must not join a running etcd cluster.
var ErrMigrationBlocked = errors.New("the migration from etcd is blocked")

// etcdQueryTimeout limits the queries to one member. Some of them wait for a quorum.
const etcdQueryTimeout = 2 * time.Second

// etcdReport is what a member has reported. The fields are zero if it did not respond.
type etcdReport struct {
	etcdpeer.Version
	name        string
	runsEtcd    bool
	downgrading bool
	// alarm is nil if the member's client URLs did not respond. They may require other TLS files.
	alarm *bool
}

// CheckEtcdCluster returns an error if the other members of an etcd cluster are in a state that
// blocks a migration.
func (c Config) CheckEtcdCluster(ctx context.Context, others []etcdpeer.Member) error {
	return checkEtcdReports(c.queryEtcd(ctx, others), false)
}

// checkFirstStart implements etcdmigrate.Target.CheckCluster.
func (c Config) checkFirstStart(from *etcddir.Directory) error {
	var others []etcdpeer.Member
	for _, m := range from.Members {
		if m.ID != from.Log.Member {
			others = append(others, etcdpeer.Member{
				ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
			})
		}
	}
	reports := c.queryEtcd(context.Background(), others)
	if !slices.ContainsFunc(reports, func(r etcdReport) bool { return r.runsEtcd }) {
		return nil
	}
	alarms, err := from.Database.Alarms()
	if err != nil {
		return err
	}
	err = checkEtcdReports(reports, len(alarms) > 0)
	need := etcdmigrate.FollowerDiskBytes(from.Database.SizeBytes())
	if usage, unknown := c.FS.GetDiskUsage(c.DataDir); err == nil && unknown == nil &&
		usage.AvailBytes < uint64(need) {
		err = fmt.Errorf("%w: it requires %d bytes of free disk space, and %d are available: free "+
			"disk space, or compact and defragment etcd", ErrMigrationBlocked, need,
			usage.AvailBytes)
	}
	if err != nil {
		return fmt.Errorf("%w; until then, start etcd on this member again", err)
	}
	return nil
}

func (c Config) queryEtcd(ctx context.Context, members []etcdpeer.Member) []etcdReport {
	client := etcdpeer.NewClient(c.PeerTLS, c.PeerDialer)
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, etcdQueryTimeout)
	defer cancel()
	reports := make([]etcdReport, len(members))
	var wait sync.WaitGroup
	for i, m := range members {
		r := &reports[i]
		r.name = cmp.Or(m.Name, fmt.Sprintf("%x", m.ID))
		wait.Go(func() { r.query(ctx, client, m) })
	}
	wait.Wait()
	return reports
}

func (r *etcdReport) query(ctx context.Context, client *etcdpeer.Client, m etcdpeer.Member) {
	i := slices.IndexFunc(m.PeerURLs, func(url string) bool {
		var err error
		r.Version, err = client.Version(ctx, url)
		return err == nil
	})
	if r.runsEtcd = i >= 0 && r.Kvorum == nil; !r.runsEtcd {
		return
	}
	var wait sync.WaitGroup
	defer wait.Wait()
	wait.Go(func() { r.downgrading, _ = client.DowngradeEnabled(ctx, m.PeerURLs[i]) })
	for _, url := range m.ClientURLs {
		if alarm, err := client.HasAlarm(ctx, url); err == nil {
			r.alarm = &alarm
			return
		}
	}
}

// checkEtcdReports returns the first blocker. localAlarm counts only if no member has reported on
// its alarms.
func checkEtcdReports(reports []etcdReport, localAlarm bool) error {
	blocked := func(format string, args ...any) error {
		return fmt.Errorf("%w: %s", ErrMigrationBlocked, fmt.Sprintf(format, args...))
	}
	minor := func(r etcdReport) string {
		version, _ := minorOf(r.Server)
		return version
	}
	var first etcdReport
	var alarm, downgrading bool
	for _, r := range reports {
		if etcdapply.PredatesFollowing(r.Cluster) {
			return blocked("the cluster version is %s: upgrade all members to etcd 3.5.8 or later "+
				"first", r.Cluster)
		}
		if !r.runsEtcd {
			continue
		}
		if err := etcdapply.CheckRelease(r.Server); err != nil {
			return blocked("member %s runs %v", r.name, err)
		}
		if !first.runsEtcd {
			first = r
		}
		if minor(r) != minor(first) {
			return blocked("member %s runs etcd %s, and member %s runs etcd %s: finish that "+
				"upgrade first", first.name, first.Server, r.name, r.Server)
		}
		if downgrading = downgrading || r.downgrading; r.alarm != nil {
			alarm, localAlarm = alarm || *r.alarm, false
		}
	}
	switch {
	case downgrading:
		return blocked(`a downgrade is in progress: finish it, or run "etcdctl downgrade cancel"`)
	case alarm || localAlarm:
		return blocked(`an alarm is active: fix the cause, and run "etcdctl alarm disarm"`)
	}
	return nil
}
