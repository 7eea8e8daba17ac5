package trial

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/hammer/gauge"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/terminal"
	"github.com/kvorum/kvorum/internal/usage"
)

// space is how much a cluster kept, if that is known.
type space struct {
	sizeBytes int64
	known     bool
	// clusters has the endpoints of each by its id. Several are a mistake that --verify
	// shows.
	clusters map[string][]string
}

// filledMost is the part of its quota to which a cluster may be filled: what is left is
// for others. Of one that was fuller before, half of the rest may be.
const filledMost = 0.8

// mayKeep is up to where runs may fill a cluster that kept so much before.
func (s space) mayKeep(quota int64) int64 {
	return max(int64(filledMost*float64(quota)), s.sizeBytes+(quota-s.sizeBytes)/2)
}

// room ends a load before the cluster is full: nobody could write then.
type room struct {
	space
	end func()

	mu  sync.Mutex // guards why
	why string     // it was ended; "" if it was not
}

// look takes what a member keeps. The next look may come only when it has grown as much
// again.
func (r *room) look(s gauge.Store) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.Quota <= 0 || r.why != "" || s.Bytes+s.Grown < r.mayKeep(s.Quota) {
		return
	}
	r.why = fmt.Sprintf("the cluster keeps %s of its quota of %s, and would soon refuse what "+
		"anybody writes", terminal.Size(s.Bytes), terminal.Size(s.Quota))
	r.end()
}

// full is why the load was ended, "" if it was not.
func (r *room) full() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.why
}

// historyMin is from how many bytes on what the runs have left is worth a word.
const historyMin = 1 << 20

// status asks how much the cluster keeps, and its newest revision.
func (s subject) status(ctx context.Context) (st *pb.StatusResponse, revision int64, err error) {
	conn, err := s.flags.ClientOf(s.endpoints)
	if err != nil {
		return nil, 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, min(s.flags.Timeout, awayMax))
	defer cancel()
	from, _ := workload.Keys()
	newest, err := conn.Range(ctx, &pb.RangeRequest{Key: from, CountOnly: true})
	if err != nil {
		return nil, 0, err
	}
	st, err = conn.Status(ctx)
	return st, newest.Header.GetRevision(), err
}

// checkQuota notes how much the cluster keeps, and refuses runs that would fill it. What
// they may not write for lack of time is only told: a room watches over it.
func (s subject) checkQuota(ctx context.Context, steps []step, errOut io.Writer) error {
	st, _, err := s.status(ctx)
	if err != nil {
		return nil // the run will say it
	}
	s.before.sizeBytes, s.before.known = st.DbSize, true
	if st.DbSizeQuota <= 0 {
		return nil
	}
	surely, atMost := int64(0), int64(0)
	for _, step := range steps {
		atMost += step.work.Writes(s.flags.load.Requests)
		if s.flags.load.Duration == 0 {
			surely = atMost
		} else {
			surely += step.work.Writes(0)
		}
	}
	left := max(s.before.mayKeep(st.DbSizeQuota)-st.DbSize, 0)
	tooMuch := func(writes int64) string {
		return fmt.Sprintf("this writes about %s, and the cluster has room for %s, if something "+
			"of its quota of %s is to be left for others. Ask for less, or start the members with "+
			"a larger --quota-backend-bytes", terminal.Size(writes), terminal.Size(left),
			terminal.Size(st.DbSizeQuota))
	}
	if surely > left {
		return usage.Errorf("%s", tooMuch(surely))
	}
	if atMost > left {
		s.progress.End()
		fmt.Fprintln(errOut, "If there is time for all requests,", tooMuch(atMost)+". The load "+
			"ends when there is no room any more.")
	}
	return nil
}

// tellHistory tells how much more the cluster keeps than before the runs, and what
// forgets it, and lets it write again if it was filled.
func (s subject) tellHistory(ctx context.Context, errOut io.Writer) {
	if s.lab != nil || !s.before.known {
		return // a lab goes with its history
	}
	if len(s.before.clusters) > 1 {
		return // the revision of one is no advice for another
	}
	st, revision, err := s.status(context.WithoutCancel(ctx))
	if err != nil {
		return
	}
	refuses := slices.ContainsFunc(st.Errors, func(text string) bool {
		return strings.Contains(text, pb.AlarmType_NOSPACE.String())
	})
	more := st.DbSize - s.before.sizeBytes
	if more < historyMin && !refuses {
		return
	}
	quota := "its quota"
	if st.DbSizeQuota > 0 {
		quota += " of " + terminal.Size(st.DbSizeQuota)
	}
	text := fmt.Sprintf("The cluster keeps %s more than before: the history of keys, also of "+
		"deleted ones, counts for %s.", terminal.Size(max(more, 0)), quota)
	if refuses {
		text = fmt.Sprintf("The cluster refuses all writes, because it has reached %s. The "+
			"history of keys counts for it, also that of deleted ones.", quota)
	}
	fmt.Fprintf(errOut, "\n%s This forgets the history of all keys up to now:\n  %s\n", text,
		s.command(fmt.Sprintf("compact %d", revision)))
	if memberspb.VersionOf(st) == "" {
		fmt.Fprintf(errOut, "Members of etcd give the room back with this:\n  %s\n",
			s.command("defrag"))
	}
	if refuses {
		fmt.Fprintf(errOut, "Then this has the cluster write again:\n  %s\n",
			s.command("alarm disarm"))
	}
}

// whereFlags say which cluster a command asks, and how.
var whereFlags = []string{"endpoints", "cacert", "cert", "key", "insecure-skip-tls-verify"}

// command is one of kvorum's for the same cluster.
func (s subject) command(text string) string {
	parts := []string{"kvorum " + text}
	if s.flags.cmd.Flags().Lookup("endpoints") == nil { // they were arguments
		parts = append(parts, "--endpoints="+quote(strings.Join(s.endpoints, ",")))
	}
	s.flags.cmd.Flags().Visit(func(flag *pflag.Flag) {
		if slices.Contains(whereFlags, flag.Name) {
			parts = append(parts, "--"+flag.Name+"="+quote(flag.Value.String()))
		}
	})
	return strings.Join(parts, " ")
}
