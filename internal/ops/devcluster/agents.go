package devcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

const (
	// SocketVariable passes the path of the control socket to a member, whose agent then attaches
	// to it. The name lacks the prefix KVORUM_, because it is not a setting.
	SocketVariable = "KVORUMUP_SOCKET"
	// AttachAction is the Request with which an agent attaches. Its connection then carries an
	// Order and a Report in turn.
	AttachAction = "attach"

	// reportInterval is how often a member is asked for its events.
	reportInterval = 100 * time.Millisecond
	// narrationDelay is how long an event waits for earlier ones from other members.
	narrationDelay = 3 * reportInterval
	// reportTimeout limits the wait for a member's report before an action.
	reportTimeout = 5 * time.Second
)

// Order informs an agent of the current faults.
type Order struct {
	// Links holds the member's outgoing links that are cut or slow.
	Links []Link
	// ReplyDelays holds the delays of the slow incoming links, by the peer's address. They apply to
	// the replies on the connections that the member opens.
	ReplyDelays map[string]time.Duration
	// Nodes holds the procs.State of each node, by name.
	Nodes map[string]string
}

// Report is an agent's response, once it has applied the Order. It is empty while the member is
// starting.
type Report struct {
	ID   string
	Role string
	Term uint64
	// Events holds the events since the previous report.
	Events []Event
}

// Event is a step of the Raft protocol. Its text may name a member by its ID or its peer URL.
type Event struct {
	At   time.Time
	Text string
}

// agents holds what kvorum up knows through the agents in its members.
type agents struct {
	mu       sync.Mutex
	attached map[string]*attachment // by node name
	names    map[string]string      // by member ID
	// processes repeats Cluster.members by name, because a slow stop holds Cluster.mu.
	processes map[string]*procs.Member
	pending   []Event // not yet narrated
}

// attachment is the connection to one agent.
type attachment struct {
	// hurry receives a channel, which is closed after the next exchange.
	hurry chan chan struct{}
	ended chan struct{}
	last  Report // guarded by agents.mu
}

// serveAgent exchanges orders and reports with a member until it exits.
func (c *Cluster) serveAgent(ctx context.Context, name string, conn net.Conn) {
	at := &attachment{hurry: make(chan chan struct{}), ended: make(chan struct{})}
	c.agents.mu.Lock()
	c.agents.attached[name] = at
	c.agents.mu.Unlock()
	defer c.narrate(0) // no other member may be left to report
	defer close(at.ended)
	out, in := json.NewEncoder(conn), json.NewDecoder(conn)
	tick := time.Tick(reportInterval)
	for done := make(chan struct{}); ; {
		var report Report
		if out.Encode(c.orderFor(name)) != nil || in.Decode(&report) != nil {
			return
		}
		c.agents.take(name, at, report)
		close(done)
		c.narrate(narrationDelay)
		select {
		case done = <-at.hurry:
		case <-tick:
			done = make(chan struct{})
		case <-ctx.Done():
			return
		}
	}
}

func (c *Cluster) orderFor(name string) Order {
	order := Order{
		Links: c.linksFrom(name), ReplyDelays: c.replyDelaysTo(name),
		Nodes: make(map[string]string),
	}
	c.agents.mu.Lock()
	defer c.agents.mu.Unlock()
	for node, process := range c.agents.processes {
		order.Nodes[node] = string(process.State())
	}
	return order
}

func (a *agents) take(name string, at *attachment, report Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	at.last = report
	a.pending = append(a.pending, report.Events...)
	if report.ID != "" {
		a.names[report.ID] = name
	}
}

// exchange sends the current order to each running member, and returns their reports by name. A
// paused member receives its order when it resumes.
func (c *Cluster) exchange(ctx context.Context) (map[string]Report, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	c.agents.mu.Lock()
	attached := maps.Clone(c.agents.attached)
	c.agents.mu.Unlock()
	reports := make(map[string]Report)
	for _, node := range c.States() {
		at := attached[node.Name]
		if at == nil || node.State != string(procs.Running) {
			continue
		}
		if !at.awaitReport(ctx) {
			if ctx.Err() != nil {
				return reports, fmt.Errorf("%s is not responding: %w", node.Name, ctx.Err())
			}
			continue
		}
		c.agents.mu.Lock()
		reports[node.Name] = at.last
		c.agents.mu.Unlock()
	}
	return reports, nil
}

// awaitReport reports whether the agent has responded to an order that was made after the call.
func (at *attachment) awaitReport(ctx context.Context) bool {
	done := make(chan struct{})
	for hurry := at.hurry; ; hurry = nil {
		select {
		case hurry <- done:
		case <-done:
			return true
		case <-at.ended:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// catchUp narrates all events so far, so that they precede the next output.
func (c *Cluster) catchUp(ctx context.Context) {
	_, _ = c.exchange(ctx) // a member that does not respond must not prevent an action
	c.narrate(0)
}

// narrate prints the events of at least the given age. All members have the same clock.
func (c *Cluster) narrate(age time.Duration) {
	a := &c.agents
	a.mu.Lock()
	defer a.mu.Unlock()
	slices.SortStableFunc(a.pending, func(x, y Event) int { return x.At.Compare(y.At) })
	for len(a.pending) > 0 && (age == 0 || time.Since(a.pending[0].At) >= age) {
		words := strings.Split(a.pending[0].Text, " ")
		for i, word := range words {
			bare := strings.TrimRight(word, ",:")
			words[i] = c.nameLocked(bare) + word[len(bare):]
		}
		c.log.line("raft", 0, []byte(strings.Join(words, " ")))
		a.pending = a.pending[1:]
	}
}

// nameLocked returns the name of the node whose member ID or peer URL is word, or else word.
func (c *Cluster) nameLocked(word string) string {
	if name, ok := c.agents.names[word]; ok {
		return name
	}
	for _, n := range c.layout.Load().Nodes {
		if !n.Removed && n.PeerURL() == word {
			return n.Name
		}
	}
	return word
}
