package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/host"
)

func logger() *slog.Logger { return slog.Default() }

// Server is a running member with its clients.
type Server struct {
	Member *host.Member
	// Handled counts received requests for the throughput file.
	Handled atomic.Int64

	ctx       context.Context
	running   sync.WaitGroup
	listeners map[string]net.Listener // keyed by flag name
}

// Addr returns the address of the listener for a flag, such as "-port".
func (s *Server) Addr(flag string) string { return s.listeners[flag].Addr().String() }

// Run runs a member until the process receives a signal or the member stops. It calls serve in a
// new goroutine for each client, and closes the connection when serve returns or the member stops.
func Run(o Options, state host.State, serve func(*Server, net.Conn)) error {
	if err := o.validate(); err != nil {
		return err
	}
	if err := ClaimData(o.Dir, o.ID); err != nil {
		return err
	}
	stopProfile, err := o.profile()
	if err != nil {
		return err
	}
	defer stopProfile()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fmt.Printf("ID: %s\nClients: %s\nRaft: %s\nJoin: %s\nJoin requests: %s\n", o.ID, o.Port, o.Raft,
		o.Join, o.HJoin)
	s, end, err := Start(ctx, o, state, serve)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-s.Member.Done():
	}
	return end()
}

// Start is like Run but returns immediately. The caller stops the member by calling end.
func Start(
	ctx context.Context, o Options, state host.State, serve func(*Server, net.Conn),
) (s *Server, end func() error, err error) {
	ctx, cancel := context.WithCancel(ctx)
	s = &Server{ctx: ctx, listeners: make(map[string]net.Listener)}
	cfg := host.Config{
		ID: o.ID, Address: o.address(), Listen: o.Raft, DataDir: o.Dir, Bootstrap: o.Join == "",
		State: state,
	}
	if o.Configure != nil {
		cfg = o.Configure(cfg)
	}
	s.Member, err = Open(cfg, "-dir")
	if err != nil {
		cancel()
		return nil, nil, err
	}
	end = func() error {
		cancel()
		s.running.Wait()
		return s.Member.Close()
	}
	err = s.listen("-port", o.Port, func(c net.Conn) { serve(s, c) })
	if err == nil && o.HJoin != "" {
		err = s.listen("-hjoin", o.HJoin, s.handleJoin)
	}
	if err == nil && o.HRecov != "" {
		err = s.listen("-hrecov", o.HRecov, serveLog(o.logPath()))
	}
	if err == nil {
		err = s.writeStats(o)
	}
	if err != nil {
		return nil, nil, errors.Join(err, end())
	}
	if o.Join != "" {
		s.running.Go(func() { s.runJoin(o) })
	}
	if o.LogFolder != "" {
		s.running.Go(func() { s.recordGroup(o) })
	}
	if o.Loggers != "" {
		s.running.Go(func() { s.notifyLoggers(o) })
	}
	return s, end, nil
}

// listen serves connections at the address given by the named flag.
func (s *Server) listen(name, address string, serve func(net.Conn)) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%s: %w: use another address, such as %[1]s :11005", name, err)
	}
	s.listeners[name] = l
	context.AfterFunc(s.ctx, func() { _ = l.Close() })
	s.running.Go(func() {
		for {
			conn, err := l.Accept()
			switch {
			case s.ctx.Err() != nil:
				return
			case err != nil: // for example, out of file descriptors
				logger().Warn("failed to accept a connection; retrying", "flag", name, "error", err)
				s.pause(time.Second)
				continue
			}
			s.running.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(s.ctx, func() { _ = conn.Close() })()
				serve(conn)
			})
		}
	})
	return nil
}

// Context returns a context that is canceled when the server stops.
func (s *Server) Context() context.Context { return s.ctx }

// pause sleeps for d and reports whether the server is still running.
func (s *Server) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.ctx.Done():
		return false
	}
}

// electionTimeout bounds how long a request waits for a leader.
const electionTimeout = 10 * time.Second

// Leads reports whether this member is the leader and should therefore respond to a request that
// was sent to all members. If there is no leader, it waits for one.
func (s *Server) Leads() bool {
	var late <-chan time.Time
	for {
		changed := s.Member.LeaderChanged()
		if _, known := s.Member.Leader(); known {
			return s.Member.IsLeader()
		}
		if late == nil {
			late = time.After(electionTimeout)
		}
		select {
		case <-changed:
		case <-late:
			return false
		case <-s.ctx.Done():
			return false
		}
	}
}

// profile starts the CPU profile, if requested. stop writes the CPU and heap profiles.
func (o *Options) profile() (stop func(), err error) {
	var cpu, memory *os.File
	if o.CPUProfile != "" {
		if cpu, err = os.Create(o.CPUProfile); err != nil {
			return nil, fmt.Errorf("-cpuprofile: %w", err)
		}
		if err := pprof.StartCPUProfile(cpu); err != nil {
			return nil, fmt.Errorf("-cpuprofile: %w", err)
		}
	}
	if o.MemProfile != "" {
		if memory, err = os.Create(o.MemProfile); err != nil {
			return nil, fmt.Errorf("-memprofile: %w", err)
		}
	}
	return func() {
		if cpu != nil {
			pprof.StopCPUProfile()
			err = cpu.Close()
		}
		if memory != nil {
			err = errors.Join(err, pprof.WriteHeapProfile(memory), memory.Close())
		}
		if err != nil {
			logger().Error("profiles", "error", err)
		}
	}, nil
}
