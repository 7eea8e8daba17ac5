package simrun

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

// Target is the machine on which a fault starts.
type Target struct {
	*simos.Machine
	World *simos.World
	All   []*simos.Machine // of its cluster
}

// Fault is a kind of failure that passes.
type Fault struct {
	Name  string
	Start startFunc
}

// startFunc starts a fault, which lasts until end is called.
type startFunc = func(m Target) (end func())

// Faults lists all kinds.
var Faults = []Fault{
	{"kill", signals(syscall.SIGKILL, 0)},
	{"pause", signals(syscall.SIGSTOP, syscall.SIGCONT)},
	{"power", powerLoss},
	{"power-at-write", powerLossAt(simos.OpWrite, simos.OpSync)},
	{"power-at-rename", powerLossAt(simos.OpEntry)},
	{"blackout", everywhere(powerLoss)},
	{"stalled-storage", everywhere(DelaySyncs(time.Hour))},
	{"storage-errors", everywhere(failReads)},
	{"slow-disk", DelaySyncs(400 * time.Millisecond)},
	{"stalled-disk", DelaySyncs(time.Hour)},
	{"stalled-file", stallFile},
	{"no-space", fillDisk},
	{"read-errors", failReads},
	{"isolate", changeLinks(simos.Link{Silent: true}, true)},
	{"silent-link", changeLinks(simos.Link{Silent: true}, false)},
	{"cut-link", changeLinks(simos.Link{Cut: true}, false)},
	{"slow-links", changeLinks(simos.Link{Delay: 200 * time.Millisecond}, true)},
	{"closed-port", closePort},
	{"small-mtu", changeLinks(simos.Link{MTU: 1400}, true)},
}

func signals(first, second syscall.Signal) startFunc {
	return func(m Target) func() {
		m.Signal(first)
		return func() { m.Signal(second) }
	}
}

func powerLoss(m Target) (end func()) {
	m.PowerOff()
	return m.PowerOn
}

// everywhere starts a fault on all machines at once.
func everywhere(start startFunc) startFunc {
	return func(m Target) func() {
		var ends []func()
		for _, m.Machine = range m.All {
			ends = append(ends, start(m))
		}
		return func() {
			for _, end := range ends {
				end()
			}
		}
	}
}

// powerLossAt cuts the power before one of the next operations of some kinds.
func powerLossAt(kinds ...simos.Op) startFunc {
	return func(m Target) func() {
		left := 1 + rand.N(1+rand.N(100))
		m.BeforeOp = func(op simos.Op, path string) syscall.Errno {
			// Package datadir opens a lock file under a mutex that the simulated processes share.
			if slices.Contains(kinds, op) && !strings.EqualFold(filepath.Base(path), "lock") {
				if left--; left == 0 {
					printLog("fault.log", []byte("FAULT power loss before "+path+"\n"))
					m.PowerOff()
				}
			}
			return 0
		}
		return func() {
			m.BeforeOp = nil
			m.PowerOn()
		}
	}
}

// DelaySyncs makes each sync take a random time up to a limit.
func DelaySyncs(limit time.Duration) startFunc {
	return func(m Target) func() {
		lasting, end := context.WithCancel(context.Background())
		m.BeforeOp = func(op simos.Op, _ string) syscall.Errno {
			if op == simos.OpSync {
				wait.For(lasting, rand.N(limit))
			}
			return 0
		}
		return end
	}
}

// stallFile blocks some of the syncs outside of the Raft log. If all stall, the first is nearly
// always the log's, and no other code waits for the disk while it holds a lock.
func stallFile(m Target) (end func()) {
	lasting, end := context.WithCancel(context.Background())
	m.BeforeOp = func(op simos.Op, path string) syscall.Errno {
		if op == simos.OpSync && !strings.Contains(path, "/log/") && rand.N(4) == 0 {
			<-lasting.Done()
		}
		return 0
	}
	return end
}

func fillDisk(m Target) (end func()) {
	capacity := m.CapacityBytes
	m.CapacityBytes = m.UsedBytes()
	return func() { m.CapacityBytes = capacity }
}

func failReads(m Target) (end func()) {
	oneIn := 1 + rand.N(2)*rand.N(20)
	m.BeforeOp = func(op simos.Op, _ string) syscall.Errno {
		if op == simos.OpRead && rand.N(oneIn) == 0 {
			return syscall.EIO
		}
		return 0
	}
	return func() { m.BeforeOp = nil }
}

// closePort makes the machine's links work in one direction only.
func closePort(m Target) (end func()) {
	return changeLinks(simos.Link{Firewalled: m.Machine}, true)(m)
}

// changeLinks changes the links to all other machines, or to one. Clients are not affected.
func changeLinks(link simos.Link, all bool) startFunc {
	return func(m Target) func() {
		others := slices.DeleteFunc(slices.Clone(m.All), func(o *simos.Machine) bool {
			return o == m.Machine
		})
		if !all && len(others) > 1 {
			others = others[rand.N(len(others)):][:1]
		}
		set := func(l simos.Link) {
			for _, other := range others {
				m.World.SetLink(m.Machine, other, l)
			}
		}
		set(link)
		return func() { set(simos.Link{}) }
	}
}
