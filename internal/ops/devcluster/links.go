package devcluster

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxLinkDelay limits Request.Delay. No connection is established over a slower link.
const maxLinkDelay = 2 * time.Second

// Link is a fault of the connections that a member opens to one peer. They carry its Raft messages
// to that peer.
type Link struct {
	// Name and Address identify the peer.
	Name, Address string
	// Delay is the time that data takes. If it is 0, the link is cut.
	Delay time.Duration
}

// Fault returns "cut", or the delay.
func (l Link) Fault() string {
	if l.Delay == 0 {
		return "cut"
	}
	return l.Delay.String()
}

// Faults returns the faults of links by the peer's name.
func Faults(links []Link) map[string]string {
	if len(links) == 0 {
		return nil
	}
	faults := make(map[string]string)
	for _, l := range links {
		faults[l.Name] = l.Fault()
	}
	return faults
}

// links holds the faulty links by their sender and recipient. They last until kvorum up exits.
type links struct {
	mu     sync.Mutex
	faulty map[string]map[string]Link
}

func (l *links) from(sender string) []Link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.faulty[sender]))
}

func (l *links) anyCut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, outgoing := range l.faulty {
		for _, link := range outgoing {
			if link.Delay == 0 {
				return true
			}
		}
	}
	return false
}

func (l *links) set(from, to node, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.faulty[from.Name] == nil {
		l.faulty[from.Name] = make(map[string]Link)
	}
	l.faulty[from.Name][to.Name] = Link{to.Name, to.Peer, delay}
}

// partition cuts or slows the links between req.Nodes and req.From, by default all other nodes.
func (c *Cluster) partition(ctx context.Context, req Request) error {
	if req.Delay < 0 || req.Delay > maxLinkDelay {
		return usage.Errorf("invalid --delay %v: must be between 0 and %v", req.Delay, maxLinkDelay)
	}
	near, far, err := c.layout.Load().sides(req.Nodes, req.From)
	if err != nil {
		return err
	}
	changed := false
	for _, a := range near {
		for _, b := range far {
			if a == b {
				continue
			}
			changed = true
			c.links.set(a, b, req.Delay)
			if !req.OneWay {
				c.links.set(b, a, req.Delay)
			}
		}
	}
	if !changed {
		return usage.Errorf("no node is left on the other side of the partition: specify fewer " +
			"nodes, or \"all\" for every link")
	}
	verb, sides := "cut", "between %s and %s"
	if req.Delay > 0 {
		verb = "add " + req.Delay.String() + " to"
	}
	if req.OneWay {
		sides = "from %s to %s"
	}
	if slices.Equal(near, far) {
		c.log.printf("%s all links between %s", verb, namesOf(near))
	} else {
		c.log.printf(verb+" the links "+sides, namesOf(near), namesOf(far))
	}
	_, err = c.exchange(ctx)
	return err
}

// sides returns the nodes on both sides of a partition. "all" is on both.
func (l *layout) sides(nearNames, farNames []string) (near, far []node, err error) {
	if near, err = l.nodesNamed(nearNames); err != nil {
		return nil, nil, err
	}
	if len(farNames) > 0 {
		far, err = l.nodesNamed(farNames)
		return near, far, err
	}
	for _, i := range l.present() {
		if slices.Contains(nearNames, "all") || !slices.Contains(near, l.Nodes[i]) {
			far = append(far, l.Nodes[i])
		}
	}
	return near, far, nil
}

func (l *layout) nodesNamed(names []string) (nodes []node, err error) {
	if slices.Contains(names, "all") {
		return slices.DeleteFunc(slices.Clone(l.Nodes), func(n node) bool { return n.Removed }), nil
	}
	for _, name := range names {
		i, err := l.find(name)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, l.Nodes[i])
	}
	return nodes, nil
}

func namesOf(nodes []node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return strings.Join(names, ", ")
}

// heal restores all links.
func (c *Cluster) heal(ctx context.Context) error {
	c.links.mu.Lock()
	clear(c.links.faulty)
	c.links.mu.Unlock()
	c.log.printf("restore all links")
	_, err := c.exchange(ctx)
	return err
}
