package runner

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// space is a cluster's database size and quota, if they are known.
type space struct {
	sizeBytes  int64
	quotaBytes int64
	known      bool
	// clusters maps each cluster ID to its endpoints. More than one cluster is a configuration
	// error, which --verify reports as a violation.
	clusters map[string][]string
}

// maxQuotaFraction is the fraction of its quota to which a cluster may be filled; the rest is left
// for other clients. If a cluster is already nearly that full, the runs may use half of its
// remaining space.
const maxQuotaFraction = 0.8

// sizeLimit returns the database size up to which runs may fill the cluster.
func (s space) sizeLimit(quota int64) int64 {
	return max(int64(maxQuotaFraction*float64(quota)), s.sizeBytes+(quota-s.sizeBytes)/2)
}

// quotaGuard stops the load before the cluster reaches its quota and rejects all writes. Members
// report their size once a second, and a load can fill a small quota faster than that, so each
// write is counted before it is sent. It is safe for concurrent use.
type quotaGuard struct {
	space
	end func()

	mu       sync.Mutex
	quota    int64 // 0 or less if there is no quota or it is unknown
	estimate int64 // estimated size after all admitted writes
	// recent holds the bytes admitted since recentSince, and in the period before.
	recent      [2]int64
	recentSince time.Time
	why         string // why the load was stopped, or ""
}

// reportLag is how long a write may be missing from the size that a member reports.
const reportLag = 2 * Every

// newQuotaGuard returns a guard that starts from the cluster's current size.
func (s target) newQuotaGuard(ctx context.Context, end func()) *quotaGuard {
	r := &quotaGuard{space: *s.before, end: end, recentSince: time.Now()}
	r.estimate, r.quota = r.sizeBytes, r.quotaBytes
	if !r.known {
		return r
	}
	if st, _, err := s.status(ctx); err == nil { // earlier runs have increased the size
		r.estimate = st.DbSize
	}
	return r
}

// admit reports whether there is space for a write, and stops the load if there is not.
func (r *quotaGuard) admit(sizeBytes int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.fitsLocked(r.estimate + sizeBytes) {
		return false
	}
	r.estimate += sizeBytes
	r.recent[0] += sizeBytes
	return true
}

// observe corrects the estimate with a member's reported size, which differs because of other
// clients, compactions, failed writes and storage overhead. It assumes that the size may grow by
// the same amount again before the next reading.
func (r *quotaGuard) observe(s Store) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.Quota > 0 {
		r.quota = s.Quota
	}
	r.estimate = max(s.Bytes, min(r.estimate, s.Bytes+r.recent[0]+r.recent[1]))
	if now := time.Now(); now.Sub(r.recentSince) >= reportLag {
		r.recent, r.recentSince = [2]int64{0, r.recent[0]}, now
	}
	r.fitsLocked(s.Bytes + s.Grown)
}

// fitsLocked stops the load if sizeBytes is too close to the quota.
func (r *quotaGuard) fitsLocked(sizeBytes int64) bool {
	if r.why == "" && r.quota > 0 && sizeBytes >= r.sizeLimit(r.quota) {
		r.why = fmt.Sprintf("the database uses %s of its %s quota, and the cluster would soon "+
			"reject all writes", terminal.Size(r.estimate), terminal.Size(r.quota))
		r.end()
	}
	return r.why == ""
}

// stopReason returns why the guard stopped the load, or "" if it did not.
func (r *quotaGuard) stopReason() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.why
}

// minReportedGrowth is the smallest database growth, in bytes, that is reported after the runs.
const minReportedGrowth = 1 << 20

// status returns a member's status and the cluster's current revision.
func (s target) status(ctx context.Context) (st *pb.StatusResponse, revision int64, err error) {
	conn, err := s.flags.ClientOf(s.endpoints)
	if err != nil {
		return nil, 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, min(s.flags.Timeout, failedClusterTimeout))
	defer cancel()
	from, _ := workload.Keys()
	newest, err := conn.Range(ctx, &pb.RangeRequest{Key: from, CountOnly: true})
	if err != nil {
		return nil, 0, err
	}
	st, err = conn.Status(ctx)
	return st, newest.Header.GetRevision(), err
}

// checkQuota records the database size and rejects runs that would certainly exceed the quota. If
// the duration may end the run first, it only warns, and a quotaGuard enforces the limit.
func (s target) checkQuota(ctx context.Context, steps []step, errOut io.Writer) error {
	st, _, err := s.status(ctx)
	if err != nil {
		return nil // the run reports the error
	}
	s.before.sizeBytes, s.before.quotaBytes, s.before.known = st.DbSize, st.DbSizeQuota, true
	if st.DbSizeQuota <= 0 {
		return nil
	}
	surely, atMost := int64(0), int64(0)
	for _, step := range steps {
		if step.nodes > 0 { // later sizes may never be reached, so a quotaGuard checks them
			surely = s.flags.kubernetesConfig(step).SizeBytes(step.nodes)
			break
		}
		atMost += step.work.Writes(s.flags.load.Requests)
		if s.flags.load.Duration == 0 {
			surely = atMost
		} else {
			surely += step.work.Writes(0)
		}
	}
	left := max(s.before.sizeLimit(st.DbSizeQuota)-st.DbSize, 0)
	tooMuch := func(writes int64) string {
		return fmt.Sprintf("this workload writes about %s, but only %s can be used without "+
			"exhausting the cluster's %s quota. Reduce the workload, or start the members with a "+
			"larger --quota-backend-bytes", terminal.Size(writes), terminal.Size(left),
			terminal.Size(st.DbSizeQuota))
	}
	if surely > left {
		return usage.Errorf("%s", tooMuch(surely))
	}
	if atMost > left {
		s.progress.End()
		fmt.Fprintln(errOut, "If all requests complete in time,", tooMuch(atMost)+
			". The load stops when the space runs out.")
	}
	return nil
}

// reportGrowth reports how much the runs have grown the database, with the commands that reclaim
// the space and clear a NOSPACE alarm.
func (s target) reportGrowth(ctx context.Context, errOut io.Writer) {
	if s.lab != nil || !s.before.known {
		return // a lab cluster is deleted afterwards
	}
	if len(s.before.clusters) > 1 {
		return // one cluster's revision does not apply to another
	}
	st, revision, err := s.status(context.WithoutCancel(ctx))
	if err != nil {
		return
	}
	noSpace := slices.ContainsFunc(st.Errors, func(text string) bool {
		return strings.Contains(text, pb.AlarmType_NOSPACE.String())
	})
	noMemory := slices.Contains(st.Errors, health.MemoryExceededStatus)
	more := st.DbSize - s.before.sizeBytes
	if more < minReportedGrowth && !noSpace && !noMemory {
		return
	}
	quota := "its quota"
	if st.DbSizeQuota > 0 {
		quota += " of " + terminal.Size(st.DbSizeQuota)
	}
	text := fmt.Sprintf("The database has grown by %s. Key history, including that of deleted "+
		"keys, counts toward %s.", terminal.Size(max(more, 0)), quota)
	if noSpace {
		text = fmt.Sprintf("The cluster rejects all writes because it has reached %s. Key "+
			"history, including that of deleted keys, counts toward the quota.", quota)
	} else if noMemory {
		text = "The cluster rejects writes because it has reached its memory budget. Key " +
			"history, including that of deleted keys, uses memory."
	}
	fmt.Fprintf(errOut, "\n%s To discard the history of all keys up to now, run:\n  %s\n", text,
		s.command(fmt.Sprintf("compact %d", revision)))
	if memberspb.VersionOf(st) == "" {
		fmt.Fprintf(errOut, "To reclaim the disk space on etcd members, run:\n  %s\n",
			s.command("defrag"))
	}
	if noSpace {
		fmt.Fprintf(errOut, "Then, to allow writes again, run:\n  %s\n",
			s.command("alarm disarm"))
	}
}

// tlsFlags are the flags that configure the connection to a cluster.
var tlsFlags = []string{"cacert", "cert", "key", "insecure-skip-tls-verify"}

// command returns a kvorum command line that targets the same cluster. It always includes the
// endpoints, because other commands may default to a different cluster than the one that was
// loaded, for example after --faults with --dir.
func (s target) command(text string) string {
	endpoints := textutil.ShellWord(strings.Join(s.endpoints, ","))
	parts := []string{"kvorum " + text, "--endpoints=" + endpoints}
	s.flags.cmd.Flags().Visit(func(flag *pflag.Flag) {
		if slices.Contains(tlsFlags, flag.Name) {
			parts = append(parts, "--"+flag.Name+"="+textutil.ShellWord(flag.Value.String()))
		}
	})
	return strings.Join(parts, " ")
}
