package demo

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/journey"
	"github.com/kvorum/kvorum/host"
)

// Options are the flags that the programs share.
type Options struct {
	ID    string
	Port  string
	Raft  string
	Join  string
	HJoin string
	Dir   string

	LogFolder string
	Log       journey.Config
	// HRecov is the address that serves the command log. It is disabled if empty.
	HRecov string

	// Loggers is a comma-separated list of the loggers' -hrecov addresses. They are sent the result
	// of Covered, the index up to which this member no longer needs commands.
	Loggers string
	Covered func() uint64

	CPUProfile string
	MemProfile string
	Monitor    bool

	// Configure, if set, modifies the member's configuration. It is used by tests.
	Configure func(host.Config) host.Config
}

// AddFlags registers the common flags.
func (o *Options) AddFlags(fs *flag.FlagSet) {
	fs.StringVar(&o.ID, "id", "", "unique name of this member (required)")
	fs.StringVar(&o.Port, "port", ":11000", "listen address for clients")
	fs.StringVar(&o.Raft, "raft", ":12000",
		"listen address for peers; include the host if they run on other machines")
	fs.StringVar(&o.Join, "join", "", "-hjoin address of an existing member; if empty, the first "+
		"start bootstraps a new group")
	fs.StringVar(&o.HJoin, "hjoin", "", "listen address for join requests")
	fs.StringVar(&o.Dir, "dir", "checkpoints", "data directory; the member uses a subdirectory named after -id")
	fs.StringVar(&o.CPUProfile, "cpuprofile", "", "write a CPU profile to this file")
	fs.StringVar(&o.MemProfile, "memprofile", "", "write a heap profile to this file on exit")
	fs.BoolVar(&o.Monitor, "monit", false,
		"write network and disk byte counters to io.out every second (Linux only)")
}

// AddLogFlags registers the command log flags.
func (o *Options) AddLogFlags(fs *flag.FlagSet) {
	fs.StringVar(&o.LogFolder, "logfolder", "",
		"directory for the log of applied commands, log-file-ID.txt")
	fs.StringVar((*string)(&o.Log.Class), "logclass", string(journey.Serialized),
		"command log format: serialized, recov, verbose or stamped")
	fs.IntVar(&o.Log.Batch, "logbatch", 0,
		"number of commands per write to the command log; a crash loses buffered commands")
	fs.BoolVar(&o.Log.Persist, "logsync", false, "fsync the command log after each write")
}

// OpenLog opens the command log. It returns nil if logging is disabled.
func (o *Options) OpenLog() (*journey.Log, error) {
	if o.LogFolder == "" {
		return nil, nil
	}
	if err := o.setOldLogAside(); err != nil {
		return nil, err
	}
	o.Log.Now = time.Now
	o.Log.Failed = func(err error) { logger().Error("failed to write the command log", "error", err) }
	return journey.Open(o.logPath(), o.Log)
}

func (o *Options) logPath() string {
	return filepath.Join(o.LogFolder, "log-file-"+o.ID+".txt")
}

func (o *Options) validate() error {
	if o.ID == "" {
		//lint:ignore ST1005 the text matches raft-demo
		return errors.New("Must set a server ID: give -id, such as -id node0")
	}
	if _, port, err := net.SplitHostPort(o.Raft); err != nil || port == "" {
		return fmt.Errorf("-raft %q: expected host:port or :port", o.Raft)
	}
	if o.Join != "" && strings.Contains(o.Raft, "-") {
		return fmt.Errorf("-raft %s: a join request cannot carry a host name that contains a "+
			"dash: use an IP address", o.Raft)
	}
	if o.HRecov != "" &&
		(o.LogFolder == "" || o.Log.Class != journey.Serialized || o.Log.Batch > 1) {
		return errors.New("-hrecov requires -logfolder and -logclass serialized, and cannot be " +
			"used with -logbatch, which would withhold the latest commands")
	}
	return nil
}

// address returns the member's advertised peer address.
func (o *Options) address() string {
	if strings.HasPrefix(o.Raft, ":") {
		return "127.0.0.1" + o.Raft
	}
	return o.Raft
}
