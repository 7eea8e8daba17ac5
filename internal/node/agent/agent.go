package agent

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/ops/devcluster"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Agent is a member's connection to kvorum up. Its methods are safe for concurrent use.
type Agent struct {
	socket  string
	in      *json.Decoder
	out     *json.Encoder
	network network
	member  atomic.Pointer[local.Member]
	order   atomic.Pointer[devcluster.Order] // the latest one

	// reported is the number of the last event that was reported for the member of.
	reported uint64
	of       *local.Member
}

// Attach connects to the kvorum up that has started this process, for the life of the process. It
// returns nil if there is none. A link that is cut stays so from the member's first connection on.
func Attach(name string) (*Agent, error) {
	socket := os.Getenv(devcluster.SocketVariable)
	if socket == "" {
		return nil, nil
	}
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, fmt.Errorf("failed to connect to kvorum up: %w", err)
	}
	a := &Agent{socket: socket, in: json.NewDecoder(conn), out: json.NewEncoder(conn)}
	err = a.out.Encode(devcluster.Request{Action: devcluster.AttachAction, Nodes: []string{name}})
	if err == nil {
		err = a.respond()
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("failed to attach to kvorum up: %w", err)
	}
	netutil.Intercept(a.network.dial)
	go func() {
		defer conn.Close()
		for a.respond() == nil { // kvorum up is about to stop the member otherwise
		}
	}()
	return a, nil
}

// Follow selects the member to report on. A process opens another one after a repair.
func (a *Agent) Follow(m *local.Member) { a.member.Store(m) }

// respond applies one order, and sends the report.
func (a *Agent) respond() error {
	var order devcluster.Order
	if err := a.in.Decode(&order); err != nil {
		return err
	}
	a.network.set(order)
	a.order.Store(&order)
	return a.out.Encode(a.report())
}

func (a *Agent) report() (r devcluster.Report) {
	m := a.member.Load()
	if m == nil {
		return r
	}
	if m != a.of {
		a.of, a.reported = m, 0
	}
	status := m.Leadership()
	r.ID, r.Role, r.Term = m.ID().String(), status.Role.String(), uint64(status.Term)
	for _, e := range m.RaftEvents(a.reported) {
		r.Events = append(r.Events, devcluster.Event{At: e.At, Text: e.Text})
		a.reported = e.Number
	}
	return r
}

// faultActions are the actions that the console may request. None of them deletes data.
var faultActions = []string{"kill", "start", "pause", "resume", "partition", "heal"}

// Inject implements console.LocalCluster.
func (a *Agent) Inject(action string, nodes []string, delay time.Duration) error {
	if !slices.Contains(faultActions, action) {
		return fmt.Errorf("unknown action %q: use one of %q", action, faultActions)
	}
	_, err := devcluster.SendTo(a.socket,
		devcluster.Request{Action: action, Nodes: nodes, Delay: delay})
	return err
}

// Links implements console.LocalCluster.
func (a *Agent) Links() map[string]string { return devcluster.Faults(a.order.Load().Links) }

// Nodes implements console.LocalCluster.
func (a *Agent) Nodes() map[string]string { return a.order.Load().Nodes }
