package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// maxJoinBackoff is the maximum delay between join attempts.
const maxJoinBackoff = time.Second

// Config has the settings and the operations of the member that a Joiner uses.
type Config struct {
	Self    hoststate.Peer
	Join    []string
	Learner bool
	// Program, if set, keeps the member out of the group of a program with another name.
	Program string
	// Expect is the size of the group that the member may found, or 0. Versions are the highest at
	// which that group may start.
	Expect   int
	Versions hoststate.Versions
	// Snapshot writes the state before it is opened. It is nil for a state that starts empty.
	Snapshot func(io.Writer) error
	Dir      *datadir.Dir
	// WithIdentity returns the result of f. While f runs, it has exclusive access to the identity,
	// and the member cannot open its state.
	WithIdentity func(f func(*datadir.Identity) error) error
	// Found starts the member as one of the first voters of a group.
	Found func(Founders) error
	// Started is closed when the member has a group, for example after an invitation.
	Started <-chan struct{}
	Client  *probe.Client
	Logger  *slog.Logger
}

// Joiner looks for a group, and holds what the member publishes to other founders. It is safe for
// concurrent use.
type Joiner struct {
	ctx         context.Context
	cfg         Config
	founders    atomic.Pointer[string]
	initialData atomic.Pointer[string]
}

// New returns the joiner of a member that runs until ctx is done. founders is the InitialState of
// the member's identity.
func New(ctx context.Context, cfg Config, founders string) *Joiner {
	j := &Joiner{ctx: ctx, cfg: cfg}
	j.Publish(founders)
	j.initialData.Store(new(""))
	return j
}

// contact is the response of an address in Config.Join.
type contact struct {
	probe.Result
	// members is nil if the call failed.
	members *hostpb.MembersResponse
	// plaintext is set if the request was sent without TLS.
	plaintext bool
}

// Run probes the addresses in Config.Join until the member has a group. The member founds a new
// group only while mayFound returns nil.
func (j *Joiner) Run(mayFound func() error) {
	backoff, logged := wait.Backoff{Min: probe.PollInterval, Max: maxJoinBackoff}, ""
	for round := 0; !j.hasStarted(); round++ {
		err := j.findGroup(round, mayFound)
		if j.ctx.Err() != nil {
			return
		}
		if err == nil {
			continue
		}
		text := status.Convert(err).Message()
		switch {
		case text == logged:
		case errors.As(err, new(bootstrapPending)):
			j.cfg.Logger.Info("waiting for the other members of a new group", "reason", text)
			backoff.Reset()
		default:
			j.cfg.Logger.Warn("failed to join the group; retrying", "error", text)
		}
		logged = text
		backoff.Wait(j.ctx)
	}
}

// findGroup makes one attempt to join a running group or, if there is none, to bootstrap one.
func (j *Joiner) findGroup(round int, mayFound func() error) error {
	if resumed, err := j.resumeBootstrap(); resumed {
		return err
	}
	contacts := j.probeJoinAddresses()
	group, err := j.selectGroup(contacts)
	switch {
	case err != nil:
		return err
	case len(group) == 0 && j.cfg.Expect > 0:
		if err := mayFound(); err != nil {
			return err
		}
		return j.tryBootstrap(contacts)
	case len(group) == 0:
		return errors.New(strings.Join(append([]string{"no address in --join belongs to a group"},
			failures(contacts)...), "; "))
	}
	for _, c := range group {
		f := decodeFounders(c.members.GetFounders())
		if f.GroupID() == c.Hello.GetCluster() && f.includes(j.cfg.Self.ID) {
			return j.cfg.Found(f)
		}
	}
	through := group[round%len(group)]
	ctx, cancel := context.WithTimeout(j.ctx, 3*probe.CallTimeout)
	defer cancel()
	if err := j.cfg.Client.Join(ctx, j.cfg.Self, through.Endpoint, j.cfg.Learner); err != nil {
		text := status.Convert(err).Message()
		if through.members != nil && through.members.GetLeader() == 0 {
			text += "; the group has no leader: if a majority of its members is permanently " +
				"lost, restart one survivor with --force-new-cluster"
		}
		return fmt.Errorf("%s: %s", through.Dial, text)
	}
	select {
	case <-j.cfg.Started: // the invitation has arrived
	case <-ctx.Done():
	}
	return nil
}

// probeJoinAddresses returns the responses of the addresses in Config.Join, sorted by address.
func (j *Joiner) probeJoinAddresses() (all []contact) {
	var mu sync.Mutex
	// This member's own address may be unreachable from inside its network.
	others := slices.DeleteFunc(slices.Clone(j.cfg.Join), func(a string) bool {
		return a == j.cfg.Self.Address
	})
	j.cfg.Client.HelloAll(j.ctx, others, func(r probe.Result) {
		c := contact{Result: r, plaintext: j.cfg.Client.TLS == nil}
		if r.ID() == j.cfg.Self.ID {
			return
		}
		if err := j.checkEligible(r); err != nil {
			c.Hello, c.Err = nil, err
		}
		if c.Err == nil {
			ctx, cancel := context.WithTimeout(j.ctx, probe.CallTimeout)
			defer cancel()
			c.Err = j.cfg.Client.Call(r.Endpoint, func(h hostpb.HostClient) (err error) {
				c.members, err = h.Members(ctx, &hostpb.MembersRequest{})
				return err
			})
		}
		mu.Lock()
		defer mu.Unlock()
		all = append(all, c)
	})
	slices.SortFunc(all, func(a, b contact) int { return cmp.Compare(a.Dial, b.Dial) })
	return all
}

// checkEligible fails for a response from a port through which this member must not join.
func (j *Joiner) checkEligible(r probe.Result) error {
	switch {
	case r.Err != nil:
	case r.ID() == 0:
		return errors.New("this port serves only the application's clients: list the member's " +
			"--address in --join")
	case j.cfg.Program != "" && r.Program != "" && r.Program != j.cfg.Program:
		return fmt.Errorf("this address belongs to another program, %s: correct --join or, if the "+
			"program was only renamed, add %q with \"kvorum raftadmin MEMBER add_voter\"",
			r.Program, j.cfg.Self.Name)
	}
	return nil
}

// selectGroup returns the contacts in the group to join, if any. If an address has been taken by a
// member of another group, only a group that already lists this member's name is unambiguous.
func (j *Joiner) selectGroup(contacts []contact) ([]contact, error) {
	groups := make(map[uint64][]contact)
	for _, c := range contacts {
		if id := c.Hello.GetCluster(); id != 0 {
			groups[id] = append(groups[id], c)
		}
	}
	var selected [][]contact
	var found []string
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		found = append(found, fmt.Sprintf("group %x at %s", id, groups[id][0].Dial))
		if len(groups) == 1 || slices.ContainsFunc(groups[id], j.isListedBy) {
			selected = append(selected, groups[id])
		}
	}
	switch {
	case len(groups) == 0:
		return nil, nil
	case len(selected) == 1:
		return selected[0], nil
	}
	return nil, fmt.Errorf("the addresses in --join belong to different groups (%s): list the "+
		"addresses of one group only", strings.Join(found, ", "))
}

func (j *Joiner) isListedBy(c contact) bool {
	return slices.ContainsFunc(c.members.GetMembers(), func(p *hostpb.Member) bool {
		return p.GetName() == j.cfg.Self.Name
	})
}

func failures(contacts []contact) (out []string) {
	for _, c := range contacts {
		if c.Err != nil {
			out = append(out, c.Failure())
		}
	}
	if slices.ContainsFunc(contacts, func(c contact) bool {
		return c.plaintext && status.Code(c.Err) == codes.Unavailable
	}) {
		out = append(out, "check that the members are running and, if the group uses TLS, give "+
			"this member a certificate (--cert-file)")
	}
	return out
}

func (j *Joiner) hasStarted() bool {
	select {
	case <-j.cfg.Started:
		return true
	default:
		return false
	}
}
