package operator

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

// maxSize is the largest cluster. A staging copy doubles the number of machines.
const maxSize = 5

// Machines is a set of machines, written as letters. The first Config.Size are production, and the
// next Config.Size run its staging copy.
type Machines uint16

func only(machine int) Machines { return 1 << machine }

func (s Machines) has(machine int) bool { return s&only(machine) != 0 }

func (s Machines) count() int { return bits.OnesCount16(uint16(s)) }

func (s Machines) list() (machines []int) {
	for m := range 2 * maxSize {
		if s.has(m) {
			machines = append(machines, m)
		}
	}
	return machines
}

func (s Machines) String() (text string) {
	for _, m := range s.list() {
		text += string(rune('a' + m))
	}
	return text
}

// Config describes a cluster. Two members always have a witness.
type Config struct {
	Host      bool // a program on package host instead of the store
	OnDisk    bool // with Host: its state is host.OnDisk instead of host.InMemory
	Size      int
	Autopilot bool
	Bucket    Bucket
}

// Bucket is the kind of object store that holds the witness, or "" for a network share.
type Bucket string

// Object stores that are within their documented limits.
const (
	SlowBucket      Bucket = "slow"      // is far away
	ThrottledBucket Bucket = "throttled" // accepts one write a second to each object
)

func (c Config) production() Machines { return only(c.Size) - 1 }

func (c Config) staging() Machines { return c.production() << c.Size }

func (c Config) hasWitness() bool { return c.Size == 2 }

func (c Config) String() string {
	subject := "store"
	if c.OnDisk {
		subject = "host-on-disk"
	} else if c.Host {
		subject = "host"
	} else if c.Autopilot {
		subject = "autopilot"
	}
	return strings.TrimSpace(fmt.Sprintf("%s %d %s", subject, c.Size, c.Bucket))
}

// Action is something that an operator or a client does.
type Action string

// Actions on running machines, or on the whole cluster.
const (
	Write    Action = "write"     // write keys through every cluster that serves
	Grow     Action = "grow"      // write more than the smallest automatic quota
	Stop     Action = "stop"      // SIGTERM, at the same moment
	Kill     Action = "kill"      // SIGKILL, at the same moment
	CutPower Action = "cut-power" // Kill, with the loss of unsynced data if it is simulated
	Snapshot Action = "snapshot"  // copy these disks, or all, and the witness, as a hypervisor does
	Backup   Action = "backup"    // kvorum snapshot save
	Clone    Action = "clone"     // start copies of all disks at other addresses
	Fill     Action = "fill"      // another program almost fills the disk; needs mounts
	Disturb  Action = "disturb"   // faults strike a healthy cluster during writes; only simulated

	EmptyWitness   Action = "empty-witness"
	RevertWitness  Action = "revert-witness"  // back to the last Snapshot
	ProtectWitness Action = "protect-witness" // the share becomes read-only; needs mounts
)

// Actions on stopped machines.
const (
	Start   Action = "start"
	Revert  Action = "revert"  // back to the last Snapshot
	Wipe    Action = "wipe"    // delete the disk
	Unmount Action = "unmount" // set the disk aside: a missing volume, or a reinstallation
	Mount   Action = "mount"   // exchange the disk for the one that was set aside last
	Swap    Action = "swap"    // exchange the disks of two machines
	Recover Action = "recover" // kvorum recover
	Force   Action = "force"   // run once with --force-new-cluster
	Restore Action = "restore" // set the disk aside, and restore the Backup as a single member
	Join    Action = "join"    // set the disk aside, and join the running cluster
	Preload Action = "preload" // set the disk aside, and give the program initial data of its own

	// StartApart is Start and Write while these machines cannot reach the others. The partition
	// exists only if it is simulated, and heals after the writes.
	StartApart   Action = "start-apart"
	RestorePlain Action = "restore-plain" // Restore by etcdutl, without name and address
	CopyWitness  Action = "copy-witness"  // these machines mount a copy of the share
)

var actions = []Action{
	Write, Grow, Stop, Kill, Snapshot, Backup, Clone, Fill, EmptyWitness, RevertWitness,
	ProtectWitness, Start, Revert, Wipe, Unmount, Mount, Swap, Recover, Force, Restore, Join,
	Preload, RestorePlain, CopyWitness, Disturb, CutPower, StartApart,
}

// Step applies an action to machines. Machines in the wrong state for the action are left out, so
// any subset of a sequence's steps is a valid sequence.
type Step struct {
	Action Action
	On     Machines
}

func (s Step) String() string { return strings.TrimSpace(string(s.Action) + " " + s.On.String()) }

// Sequence is a list of steps for a cluster that has been bootstrapped and has a few keys.
type Sequence struct {
	Config
	Steps []Step
}

// String returns the form that Parse reads, such as "store 3: kill ab, wipe a, start ab".
func (s Sequence) String() string {
	steps := make([]string, len(s.Steps))
	for i, step := range s.Steps {
		steps[i] = step.String()
	}
	return s.Config.String() + ": " + strings.Join(steps, ", ")
}

// Parse is the inverse of Sequence.String.
func Parse(text string) (s Sequence, err error) {
	config, steps, _ := strings.Cut(text, ":")
	subject, size, _ := strings.Cut(strings.TrimSpace(config), " ")
	s.OnDisk, s.Autopilot = subject == "host-on-disk", subject == "autopilot"
	s.Host = s.OnDisk || subject == "host"
	size, bucket, _ := strings.Cut(size, " ")
	s.Size, err = strconv.Atoi(size)
	s.Bucket = Bucket(bucket)
	known := (s.Host || s.Autopilot || subject == "store") &&
		slices.Contains([]Bucket{"", SlowBucket, ThrottledBucket}, s.Bucket)
	if err != nil || !known || s.Size < 1 || s.Size > maxSize {
		return s, fmt.Errorf("invalid cluster %q: expected store, autopilot, host or "+
			"host-on-disk, a size from 1 to %d, and optionally slow or throttled", config, maxSize)
	}
	for part := range strings.SplitSeq(steps, ",") {
		action, letters, _ := strings.Cut(strings.TrimSpace(part), " ")
		if action == "" {
			continue
		}
		step := Step{Action: Action(action)}
		if !slices.Contains(actions, step.Action) {
			return s, fmt.Errorf("unknown action %q: expected one of %v", action, actions)
		}
		for _, letter := range letters {
			if letter < 'a' || int(letter-'a') >= s.Size {
				return s, fmt.Errorf("unknown machine %q in %q: expected letters of %q", letter,
					part, s.production())
			}
			step.On |= only(int(letter - 'a'))
		}
		s.Steps = append(s.Steps, step)
	}
	return s, nil
}
