package devcluster

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxLinkDelay limits Request.Delay. It is half the timeout of a ping between members.
const maxLinkDelay = 2 * time.Second

// Link is a fault of the connections that a member opens to one peer. They carry its Raft messages
// to that peer.
type Link struct {
	// Name and Address identify the peer.
	Name, Address string
	// Delay is the time that data takes. If it is 0, the link is cut.
	Delay time.Duration
}

const cutFault = "cut"

// Fault returns "cut", or the delay.
func (l Link) Fault() string {
	if l.Delay == 0 {
		return cutFault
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

// side selects nodes by name.
type side struct {
	names []string
	// isRest inverts the selection, which then includes the nodes that are added later.
	isRest bool
}

func (s side) has(n updir.Node) bool { return slices.Contains(s.names, n.Name) != s.isRest }

func (s side) equal(o side) bool { return s.isRest == o.isRest && slices.Equal(s.names, o.names) }

// fault affects the messages from one side to the other. A delay of 0 cuts the links.
type fault struct {
	from, to side
	delay    time.Duration
}

// links holds the faults, oldest first. They last until they are healed or kvorum up exits.
type links struct {
	mu     sync.Mutex
	faults []fault
}

// add adds a fault. It replaces an earlier one of the same kind between the same sides.
func (l *links) add(f fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = slices.DeleteFunc(l.faults, func(old fault) bool {
		return old.from.equal(f.from) && old.to.equal(f.to) && (old.delay == 0) == (f.delay == 0)
	})
	l.faults = append(l.faults, f)
}

// between combines the faults of one link: a cut overrides every delay, and otherwise the latest
// delay applies.
func (l *links) between(from, to updir.Node) (link Link, isFaulty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.faults {
		if from.Name == to.Name || !f.from.has(from) || !f.to.has(to) {
			continue
		}
		link, isFaulty = Link{to.Name, to.Peer, f.delay}, true
		if f.delay == 0 {
			break
		}
	}
	return link, isFaulty
}

// linksFrom returns the faulty links from a node to the nodes that have not been removed.
func (c *Cluster) linksFrom(name string) (faulty []Link) {
	for _, peer := range c.layout.Load().nodesOn(side{isRest: true}) {
		if link, ok := c.links.between(updir.Node{Name: name}, peer); ok {
			faulty = append(faulty, link)
		}
	}
	return faulty
}

// replyDelaysTo returns Order.ReplyDelays for a node.
func (c *Cluster) replyDelaysTo(name string) map[string]time.Duration {
	delays := make(map[string]time.Duration)
	for _, peer := range c.layout.Load().nodesOn(side{isRest: true}) {
		link, _ := c.links.between(peer, updir.Node{Name: name})
		if link.Delay > 0 {
			delays[peer.Peer] = link.Delay
		}
	}
	return delays
}

func (c *Cluster) hasCutLink() bool {
	return slices.ContainsFunc(c.layout.Load().nodesOn(side{isRest: true}),
		func(n updir.Node) bool {
			return slices.ContainsFunc(c.linksFrom(n.Name), func(l Link) bool {
				return l.Delay == 0
			})
		})
}

// partition cuts or slows the links between req.Nodes and req.From, by default all other nodes.
func (c *Cluster) partition(ctx context.Context, req Request) error {
	if req.Delay < 0 || req.Delay > maxLinkDelay {
		return usage.Errorf("invalid --delay %v: must be between 0 and %v", req.Delay, maxLinkDelay)
	}
	layout := c.layout.Load()
	from, to, err := layout.sides(req.Nodes, req.From)
	if err != nil {
		return err
	}
	near, far := layout.nodesOn(from), layout.nodesOn(to)
	isSameNode := len(near) == 1 && slices.Equal(near, far)
	if len(near) == 0 || len(far) == 0 || isSameNode {
		return usage.Errorf("no node is left on the other side of the partition: specify fewer " +
			"nodes, or \"all\" for every link")
	}
	c.links.add(fault{from, to, req.Delay})
	if !req.OneWay {
		c.links.add(fault{to, from, req.Delay})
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

// sides returns both sides of a partition. "all" is on both.
func (l *layout) sides(nearNames, farNames []string) (near, far side, err error) {
	near, err = l.sideOf(nearNames)
	if err != nil || len(farNames) == 0 {
		return near, side{names: near.names, isRest: true}, err
	}
	far, err = l.sideOf(farNames)
	return near, far, err
}

func (l *layout) sideOf(names []string) (s side, _ error) {
	if slices.Contains(names, "all") {
		return side{isRest: true}, nil
	}
	for _, name := range names {
		i, err := l.find(name)
		if err != nil {
			return side{}, err
		}
		s.names = append(s.names, l.Nodes[i].Name)
	}
	slices.Sort(s.names)
	s.names = slices.Compact(s.names)
	return s, nil
}

func (l *layout) nodesOn(s side) []updir.Node {
	return slices.DeleteFunc(slices.Clone(l.Nodes),
		func(n updir.Node) bool { return n.Removed || !s.has(n) })
}

func namesOf(nodes []updir.Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return strings.Join(names, ", ")
}

// heal restores all links.
func (c *Cluster) heal(ctx context.Context) error {
	c.links.mu.Lock()
	c.links.faults = nil
	c.links.mu.Unlock()
	c.log.printf("restore all links")
	_, err := c.exchange(ctx)
	return err
}
