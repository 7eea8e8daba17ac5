package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/kubeload"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	kubernetesProfile = "kubernetes"
	// kubernetesClients is the default of --clients in the profile: the 200 concurrent mutating
	// requests that each API server allows by default.
	kubernetesClients = 200 * kubeload.APIServers
	// minCompactEvery is the minimum of --compact-every.
	minCompactEvery = time.Second
	// labCompactEvery is the default of --compact-every in a lab.
	labCompactEvery = 4 * time.Second
)

// profileFlags holds --profile and the flags of the Kubernetes profile.
type profileFlags struct {
	name, nodes  string
	podsPerNode  int
	podBytes     int
	lists        []string
	compactEvery time.Duration
	unthrottled  bool
}

func (p *profileFlags) add(flags *pflag.FlagSet, compactEvery time.Duration) {
	flags.StringVar(&p.name, "profile", "",
		`run a predefined workload instead of --mix: "kubernetes" simulates three API servers`)
	flags.StringVar(&p.nodes, "nodes", "1000",
		"number of Kubernetes nodes to simulate; an ascending comma-separated list runs until a "+
			"size is not sustained")
	flags.IntVar(&p.podsPerNode, "pods-per-node", 10, "number of pods on each Kubernetes node")
	flags.IntVar(&p.podBytes, "pod-bytes", 0,
		"size of every Kubernetes pod in bytes (default: between 4000 and 15000)")
	flags.StringSliceVar(&p.lists, "lists", []string{kubeload.ListRange},
		"comma-separated ways to list pods, used in turn: range, stream (RangeStream) or keys")
	flags.DurationVar(&p.compactEvery, "compact-every", compactEvery,
		"compact at this interval, as kube-apiserver does every 5m; this discards the history of "+
			"ALL keys in the cluster (0: never)")
	flags.BoolVar(&p.unthrottled, "unthrottled", false,
		"send the Kubernetes requests as fast as the cluster responds, to measure its maximum "+
			"throughput")
}

// check rejects flags that would have no effect with or without the profile.
func (p *profileFlags) check(flags *pflag.FlagSet) error {
	if p.name == "" {
		for _, name := range strings.Fields(
			"nodes pods-per-node pod-bytes lists compact-every unthrottled") {
			if flags.Changed(name) {
				return usage.Errorf("--%s requires --profile kubernetes", name)
			}
		}
		return nil
	}
	if p.name != kubernetesProfile {
		return usage.Errorf("unknown profile %q: expected kubernetes", p.name)
	}
	for _, name := range strings.Fields("mix keys distribution value-size range-keys stale rest " +
		"verify think connections runs") {
		if flags.Changed(name) {
			return usage.Errorf("--%s cannot be combined with --profile kubernetes", name)
		}
	}
	unknown := func(method string) bool {
		return method != kubeload.ListRange && method != kubeload.ListStream &&
			method != kubeload.ListKeys
	}
	switch {
	case len(p.lists) == 0 || slices.ContainsFunc(p.lists, unknown):
		return usage.Errorf("--lists %q: expected range, stream or keys, separated only by commas",
			strings.Join(p.lists, ","))
	case p.podBytes != 0 && p.podBytes < kubeload.SmallestPod || p.podBytes > kubeload.LargestPod:
		return usage.Errorf("--pod-bytes %d: expected %d to %d", p.podBytes, kubeload.SmallestPod,
			kubeload.LargestPod)
	case p.unthrottled && flags.Changed("rate"):
		return usage.Errorf("--unthrottled cannot be combined with --rate")
	case p.podsPerNode < 1:
		return usage.Errorf("--pods-per-node %d: expected at least 1", p.podsPerNode)
	case p.compactEvery != 0 && p.compactEvery < minCompactEvery:
		return usage.Errorf("--compact-every %v: expected at least %v, or 0 to disable compaction",
			p.compactEvery, minCompactEvery)
	}
	return nil
}

// kubernetesSteps expands the steps into one per element of --nodes.
func (f *Flags) kubernetesSteps(steps []step) ([]step, error) {
	if len(steps) > 1 {
		return nil, usage.Errorf("with --profile kubernetes, only --nodes accepts a list")
	}
	changed, previous := f.cmd.Flags().Changed, 0
	if !changed("clients") {
		steps[0].load.Clients = kubernetesClients
	}
	most := min(kubeload.MaxNodes, kubeload.MaxPods/f.profile.podsPerNode)
	steps, err := sweep(steps, f.profile.nodes, func(s *step, text string) (err error) {
		if s.nodes, err = strconv.Atoi(text); err != nil || s.nodes <= previous || s.nodes > most {
			return usage.Errorf("%q: expected a number from 1 to %d, or an ascending list; the "+
				"limits are %d nodes and %d pods", text, most, kubeload.MaxNodes, kubeload.MaxPods)
		}
		if previous = s.nodes; !f.profile.unthrottled && !changed("rate") {
			s.load.Rate = kubeload.Rate(s.nodes)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("--nodes %w", err)
	}
	return steps, nil
}

// kubernetesConfig returns the workload of the profile.
func (f *Flags) kubernetesConfig(first step) kubeload.Config {
	return kubeload.Config{
		Prefix: first.work.Prefix, PodsPerNode: f.profile.podsPerNode, Seed: first.work.Seed,
		CompactEvery: f.profile.compactEvery, Timeout: f.Timeout,
		PodBytes: f.profile.podBytes, Lists: f.profile.lists,
	}
}

// runKubernetes runs the steps on one growing set of objects, until a size is not sustained.
func (s target) runKubernetes(
	ctx context.Context, steps []step, res *Result, errOut io.Writer,
) (_ *Result, err error) {
	defer debug.SetGCPercent(debug.SetGCPercent(loadGC))
	conns, err := s.connections(kubeload.Connections)
	if err != nil {
		return nil, err
	}
	defer closeAll(conns)
	dialAll(ctx, conns)
	var members []*grpc.ClientConn
	for _, endpoint := range s.endpoints {
		member, err := s.dial(endpoint)
		if err != nil {
			return nil, err
		}
		defer member.Close()
		members = append(members, member)
	}
	cluster := kubeload.New(s.flags.kubernetesConfig(steps[0]), conns, members)
	if cluster.CompactEvery > 0 && s.lab == nil {
		s.progress.End()
		fmt.Fprintf(errOut, "Because of --compact-every, this run discards the history of ALL "+
			"keys in the cluster every %v.\n", cluster.CompactEvery)
	}
	defer func() {
		if s.flags.keep || s.lab != nil {
			return
		}
		s.progress.Show("cleaning up")
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if left := cluster.Clean(ctx); err != nil {
			err = errors.Join(err, left)
		} else {
			res.Runs[0].cleanupErr = left
		}
	}()
	for _, st := range steps {
		s.name = textutil.Pluralize(st.nodes, "node") + ": "
		run, err := s.runNodes(ctx, st, cluster)
		if err != nil {
			return res.abort(ctx, fmt.Errorf("%s%w", s.name, err))
		}
		res.add(run)
		if run.Interrupted || run.recoveryErr != nil || len(run.Kubernetes.Problems) > 0 {
			break
		}
	}
	return res, nil
}

// runNodes adds the step's nodes to the cluster and runs their load.
func (s target) runNodes(ctx context.Context, st step, cluster *kubeload.Cluster) (*Run, error) {
	loading, end := context.WithCancel(ctx)
	defer end()
	left := s.newQuotaGuard(ctx, end)
	cluster.Admit = left.admit
	var showing sync.Mutex
	if err := cluster.Grow(ctx, st.nodes, func(done, all int) {
		showing.Lock()
		defer showing.Unlock()
		s.progress.Show("%swriting objects: %d of %d", s.name, done, all)
	}); errors.Is(err, hammer.ErrStop) {
		return nil, fmt.Errorf("%w: %s; use fewer --nodes or --pods-per-node, or start the "+
			"members with a larger --quota-backend-bytes", err, left.stopReason())
	} else if err != nil {
		return nil, err
	}
	if err := cluster.Start(ctx); err != nil {
		return nil, err
	}
	res := &Run{
		Clients: st.load.Clients, Connections: kubeload.Connections, Rate: st.load.Rate,
		Keys: cluster.Objects(), Seed: cluster.Seed,
	}
	warm, also := st.load.WarmUpMax == 0, st.load.Tell
	st.load.Tell = func(i hammer.Interval) {
		if !warm && !i.WarmUp {
			warm = true
			cluster.EndWarmUp()
		}
		if also != nil {
			also(i)
		}
	}
	err := s.measure(ctx, loading, st, left, res, cluster.Client)
	if res.Kubernetes = cluster.Stop(); err != nil {
		return nil, err
	}
	res.Kubernetes.Evaluate(res.Result, !res.Interrupted && res.Rate == kubeload.Rate(st.nodes))
	res.Summary = summarize(res.Kubernetes, cluster.CompactEvery)
	return res, nil
}

func (r *Run) describeKubernetes() string {
	loop := fmt.Sprintf("unthrottled with %s", textutil.Pluralize(r.Clients, "client"))
	if r.Rate > 0 {
		loop = fmt.Sprintf("open loop at %.1f requests/s", r.Rate)
	}
	return fmt.Sprintf("Kubernetes with %s, %s and %d API servers, %s",
		textutil.Pluralize(r.Kubernetes.Nodes, "node"),
		textutil.Pluralize(r.Kubernetes.Pods, "pod"), kubeload.APIServers, loop)
}

// summarize returns the lines that follow a run's tables.
func summarize(k *kubeload.Report, compactEvery time.Duration) []string {
	percentiles := func(l hammer.Latency) string {
		if l.Max == 0 {
			return "not measured"
		}
		return fmt.Sprintf("p50 %s, p99 %s, max %s", short(l.P50), short(l.P99), short(l.Max))
	}
	lines := []string{
		"Write latency: " + percentiles(k.Writes),
		fmt.Sprintf("Watch lag: %s (%s, %s)", percentiles(k.WatchLag),
			textutil.Pluralize(k.WatchEvents, "event"),
			textutil.Pluralize(k.ProgressResponses, "progress response")),
		fmt.Sprintf("Compactions: %d", k.Compactions),
	}
	if compactEvery == 0 {
		lines[2] = "Compactions: none; on a test cluster, add --compact-every to include their cost"
	} else if k.Compactions == 0 {
		lines[2] += "; use a --duration longer than --compact-every to include their cost"
	}
	nodes, problems := textutil.Pluralize(k.Nodes, "node"), strings.Join(k.Problems, "; ")
	switch {
	case k.TooShort:
		return append(lines, fmt.Sprintf("No result for %s: the run had fewer than %d writes; use "+
			"a longer --duration or a larger --total", nodes, kubeload.MinWrites))
	case k.Sustained == nil && problems != "":
		return append(lines, "Warning: "+problems)
	case k.Sustained == nil:
		return lines
	case *k.Sustained:
		return append(lines, fmt.Sprintf("The cluster sustains %s: no failed request, no backlog, "+
			"write p99 within %v, watch lag p99 within %v", nodes, kubeload.MaxWriteP99,
			kubeload.MaxLagP99))
	}
	return append(lines, fmt.Sprintf("The cluster does NOT sustain %s: %s", nodes, problems))
}

// printNodes prints one line per cluster size.
func (r *Result) printNodes(out io.Writer) {
	fmt.Fprintln(out)
	t := terminal.Table{}
	t.Add("NODES", "PER SECOND", "WRITE P50", "WRITE P99", "WATCH LAG P99", "SUSTAINED")
	for _, run := range r.Runs {
		k, sustained := run.Kubernetes, "-"
		if k.Sustained != nil {
			sustained = map[bool]string{true: "yes", false: "no"}[*k.Sustained]
		}
		t.Add(strconv.Itoa(k.Nodes), fmt.Sprintf("%.0f", run.All.Throughput), short(k.Writes.P50),
			short(k.Writes.P99), short(k.WatchLag.P99), sustained)
	}
	t.Print(out)
}
