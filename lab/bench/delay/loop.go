package delay

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// maxChunks limits the chunks held for one direction of a connection. At the limit, the proxy
	// stops reading.
	maxChunks  = 1024
	chunkBytes = 256 << 10
	// maxLateSamples limits the samples behind Stats.LateP50 and LateP99.
	maxLateSamples = 1 << 20
	// notificationsFD is the first of exec.Cmd.ExtraFiles.
	notificationsFD = 3
	listenBacklog   = 128
)

// loop is the state of the delay process.
type loop struct {
	Config
	listeners []listener
	flows     []*flow
	syncs     []heldSync // oldest first
	polled    []unix.PollFd
	buffer    []byte

	stats Stats
	late  []time.Duration
	cpu   time.Duration // total at the last report
}

type listener struct {
	fd int
	to netip.AddrPort
}

// flow is one direction of a proxied connection. It owns the socket that it reads.
type flow struct {
	from, to int
	reverse  *flow
	chunks   []chunk // oldest first
	// ended is set once from has reached its end, blocked while to is full, and closed once the
	// connection is to be closed.
	ended, blocked, closed bool
}

// chunk is the result of one read. It is empty at the end of the stream.
type chunk struct {
	due  time.Time
	data []byte
}

type heldSync struct {
	due time.Time
	id  uint64
}

// Main runs the delay process with the arguments after Command, and returns its exit status.
func Main(args []string) int {
	l := &loop{buffer: make([]byte, chunkBytes)}
	err := errors.New("expected one argument")
	if len(args) == 1 {
		err = json.Unmarshal([]byte(args[0]), &l.Config)
	}
	if err == nil {
		err = l.run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "delay:", err)
		return 1
	}
	return 0
}

func (l *loop) run() error {
	for from, to := range l.Routes {
		fd, err := listen(from)
		if err != nil {
			return fmt.Errorf("failed to listen on %v: %w", from, err)
		}
		l.listeners = append(l.listeners, listener{fd, to})
	}
	for {
		if err := l.poll(l.release()); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return fmt.Errorf("ppoll: %w", err)
		}
		stdin, notifications, sockets := l.polled[0], l.polled[1], l.polled[2:]
		for i, f := range l.flows {
			if sockets[len(l.listeners)+2*i].Revents != 0 {
				l.read(f)
			}
		}
		for i, ln := range l.listeners {
			if sockets[i].Revents != 0 {
				l.accept(ln)
			}
		}
		if notifications.Revents&unix.POLLIN != 0 {
			l.holdSync()
		}
		if stdin.Revents != 0 {
			if n, _ := os.Stdin.Read(l.buffer[:1]); n == 0 {
				return nil
			}
			if err := l.report(); err != nil {
				return err
			}
		}
	}
}

// poll waits for input, for a blocked socket to drain, or until next unless it is zero.
func (l *loop) poll(next time.Time) error {
	l.polled = l.polled[:0]
	add := func(fd int, events int16, wanted bool) {
		if !wanted {
			fd = -1
		}
		l.polled = append(l.polled, unix.PollFd{Fd: int32(fd), Events: events})
	}
	add(unix.Stdin, unix.POLLIN, true)
	add(notificationsFD, unix.POLLIN, l.Sync > 0)
	for _, ln := range l.listeners {
		add(ln.fd, unix.POLLIN, true)
	}
	for _, f := range l.flows {
		add(f.from, unix.POLLIN, !f.ended && len(f.chunks) < maxChunks)
		add(f.to, unix.POLLOUT, f.blocked)
	}
	var timeout *unix.Timespec
	if !next.IsZero() {
		timeout = new(unix.NsecToTimespec(int64(max(0, time.Until(next)))))
	}
	// A raw call hides the wait from the Go runtime, whose monitor thread would otherwise poll
	// every 20 µs and use more CPU than this loop. The runtime interrupts the call when it must.
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&l.polled[0])),
		uintptr(len(l.polled)), uintptr(unsafe.Pointer(timeout)), 0, 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// release passes on everything that is due, and returns the next due time, or zero.
func (l *loop) release() (next time.Time) {
	consider := func(due time.Time) {
		if next.IsZero() || due.Before(next) {
			next = due
		}
	}
	for len(l.syncs) > 0 && l.isDue(l.syncs[0].due) {
		response := notificationResponse{
			id: l.syncs[0].id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE,
		}
		// This fails only if the caller was killed.
		_ = ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
		l.syncs = l.syncs[1:]
	}
	if len(l.syncs) > 0 {
		consider(l.syncs[0].due)
	}
	for _, f := range l.flows {
		l.write(f)
		if len(f.chunks) > 0 && !f.blocked {
			consider(f.chunks[0].due)
		}
	}
	l.flows = slices.DeleteFunc(l.flows, func(f *flow) bool {
		if f.closed {
			_ = unix.Close(f.from)
		}
		return f.closed
	})
	return next
}

// isDue reports whether due has passed, and if so, records by how much.
func (l *loop) isDue(due time.Time) bool {
	late := time.Since(due)
	if late >= 0 && len(l.late) < maxLateSamples {
		l.late = append(l.late, late)
	}
	return late >= 0
}

func (l *loop) read(f *flow) {
	due := time.Now().Add(l.OneWay)
	n, err := unix.Read(f.from, l.buffer)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
		return
	}
	f.ended = n <= 0
	f.chunks = append(f.chunks, chunk{due, bytes.Clone(l.buffer[:max(n, 0)])})
	l.stats.Chunks++
}

// write sends the chunks that are due. The end of either direction closes the connection.
func (l *loop) write(f *flow) {
	for !f.closed && len(f.chunks) > 0 && (f.blocked || l.isDue(f.chunks[0].due)) {
		c := &f.chunks[0]
		n, err := unix.Write(f.to, c.data)
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
			n, err = 0, nil
		}
		if err != nil || len(c.data) == 0 {
			f.closed, f.reverse.closed = true, true
			return
		}
		c.data = c.data[n:]
		if f.blocked = len(c.data) > 0; f.blocked {
			return
		}
		*c = chunk{}
		f.chunks = f.chunks[1:]
	}
}

// accept connects a new client to the listener's destination, or closes it if that fails.
func (l *loop) accept(ln listener) {
	client, _, err := unix.Accept(ln.fd)
	if err != nil {
		return
	}
	server, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err == nil {
		err = unix.Connect(server, socketAddress(ln.to)) // immediate on loopback
	}
	for _, fd := range []int{client, server} {
		err = errors.Join(err, unix.SetNonblock(fd, true),
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1))
	}
	if err != nil {
		_, _ = unix.Close(client), unix.Close(server)
		return
	}
	in := &flow{from: client, to: server}
	in.reverse = &flow{from: server, to: client, reverse: in}
	l.flows = append(l.flows, in, in.reverse)
}

func listen(address netip.AddrPort) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	return fd, errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.Bind(fd, socketAddress(address)), unix.Listen(fd, listenBacklog))
}

func socketAddress(a netip.AddrPort) unix.Sockaddr {
	return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
}

// notification and notificationResponse are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	notification struct {
		id uint64
		_  [72]byte
	}
	notificationResponse struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

func (l *loop) holdSync() {
	var n notification
	// This fails if a signal has interrupted the caller, which then repeats its call.
	if ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) == 0 {
		l.syncs = append(l.syncs, heldSync{time.Now().Add(l.Sync), n.id})
		l.stats.Syncs++
	}
}

func ioctl(request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, notificationsFD, request, uintptr(argument))
	return errno
}

// report prints the statistics and resets them.
func (l *loop) report() error {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		return fmt.Errorf("getrusage: %w", err)
	}
	s, total := l.stats, time.Duration(usage.Utime.Nano()+usage.Stime.Nano())
	s.CPU = total - l.cpu
	if slices.Sort(l.late); len(l.late) > 0 {
		s.LateP50, s.LateP99 = l.late[len(l.late)/2], l.late[len(l.late)*99/100]
	}
	l.stats, l.late, l.cpu = Stats{}, l.late[:0], total
	return json.NewEncoder(os.Stdout).Encode(s)
}
