package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// packetMax is the devices' MTU in bytes.
	packetMax = 1500
	// linkPackets limits the packets queued from one host to another. As in a router, further
	// packets are dropped.
	linkPackets = 4096
	// maxQueueDelay limits the queue of a link with limited bandwidth.
	maxQueueDelay = 100 * time.Millisecond
	// reorderDelay is the extra delay of a reordered packet.
	reorderDelay = 10 * time.Millisecond
)

// Switch is a network of hosts whose packets pass through this process:
//
//	m1 [eth0, a TUN device] -- runReader -- link 1->2 -- runLink -- [eth0] m2
//
// There is one goroutine per device and one per directed link. All of them exit on Close.
type Switch struct {
	*Hosts
	devices []*os.File
	links   map[direction]*link
	done    chan struct{}
	running sync.WaitGroup

	mu     sync.Mutex // guards random and the faults of all links
	random *rand.Rand
}

// direction is an ordered pair of hosts.
type direction struct{ from, to int }

type link struct {
	packets   chan packet
	faults    LinkFaults
	sentBytes int64
	free      time.Time // when a link with limited bandwidth has transmitted its queue
	last      time.Time // arrival time of the last packet that is not reordered
}

// packet is an IP packet and its arrival time.
type packet struct {
	data []byte
	due  time.Time
}

// LinkFaults describes the faults of a link. The zero value is a perfect network.
type LinkFaults struct {
	// Each packet is delayed by a random time between these two. Delays preserve the order.
	DelayLeast, DelayMost time.Duration
	// Loss, Duplicate and Reorder are per-packet probabilities. A reordered packet arrives slightly
	// after packets that were sent later.
	Loss, Duplicate, Reorder float64
	// BytesPerSecond, if positive, limits the bandwidth.
	BytesPerSecond int
}

// String lists the active faults.
func (f LinkFaults) String() string {
	var parts []string
	if f.DelayMost > 0 {
		parts = append(parts, fmt.Sprintf("delay %v to %v", f.DelayLeast, f.DelayMost))
	}
	for _, p := range []struct {
		name string
		part float64
	}{{"loss", f.Loss}, {"duplicates", f.Duplicate}, {"out of order", f.Reorder}} {
		if p.part > 0 {
			parts = append(parts, fmt.Sprintf("%s %.1f %%", p.name, 100*p.part))
		}
	}
	if f.BytesPerSecond > 0 {
		parts = append(parts, fmt.Sprintf("%d bytes per second", f.BytesPerSecond))
	}
	if parts == nil {
		return "no faults"
	}
	return strings.Join(parts, ", ")
}

// NewSwitch creates hosts and connects them. The seed determines which packets the faults affect.
func NewSwitch(size int, seed uint64) (*Switch, error) {
	hosts, err := NewHosts(size)
	if err != nil {
		return nil, err
	}
	s := &Switch{
		Hosts: hosts, links: map[direction]*link{}, done: make(chan struct{}),
		random: rand.New(rand.NewPCG(seed, 0)),
	}
	for n := range size {
		device, err := s.open(n)
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("failed to create a TUN device: %w", err)
		}
		s.devices = append(s.devices, device)
	}
	for from := range size {
		for to := range size {
			if from != to {
				l := &link{packets: make(chan packet, linkPackets)}
				s.links[direction{from, to}] = l
				s.running.Go(func() { s.runLink(l.packets, s.devices[to]) })
			}
		}
	}
	for n := range size {
		s.running.Go(func() { s.runReader(n) })
	}
	return s, nil
}

// open creates a host's eth0.
func (s *Switch) open(n int) (device *os.File, err error) {
	err = s.Within(n, func() (err error) {
		device, err = openTUN("eth0")
		return err
	})
	if err != nil {
		return nil, err
	}
	ns := "-n " + s.Namespace(n)
	if err := s.IP(ns+" addr add "+s.Address(n)+"/24 dev eth0", ns+
		" link set eth0 up"); err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return device, nil
}

func openTUN(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("failed to open /dev/net/tun: %w", err)
	}
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, req), unix.SetNonblock(fd, true))
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "tun"), nil
}

// Close removes the network and its hosts.
func (s *Switch) Close() {
	close(s.done)
	for _, d := range s.devices {
		_ = d.Close() // stops the device's reader
	}
	s.running.Wait()
	s.Hosts.Close()
}

// Set sets the faults of all links.
func (s *Switch) Set(f LinkFaults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.links {
		l.faults = f
	}
}

// SetLink sets the faults for packets from one host to another.
func (s *Switch) SetLink(from, to int, f LinkFaults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.links[direction{from, to}]; l != nil {
		l.faults = f
	}
}

// SentBytes returns the size of all packets that one host has sent to another, including those that
// were dropped.
func (s *Switch) SentBytes(from, to int) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.links[direction{from, to}]; l != nil {
		return l.sentBytes
	}
	return 0
}

// runReader forwards a host's outgoing packets until its device is closed.
func (s *Switch) runReader(from int) {
	buf := make([]byte, packetMax)
	for {
		n, err := s.devices[from].Read(buf)
		if err != nil {
			return
		}
		if n < 20 || buf[0]>>4 != 4 { // only IPv4 is supported
			continue
		}
		l := s.links[direction{from, int(buf[19]) - 1}]
		if l == nil {
			continue // no host has this address
		}
		sent, ok := s.transmit(l, n, time.Now())
		if !ok {
			continue
		}
		for _, due := range s.draw(l, sent) {
			select {
			case l.packets <- packet{append([]byte(nil), buf[:n]...), due}:
			default:
			}
		}
	}
}

// transmit returns the time at which a link has sent a packet, or false if its queue is full.
func (s *Switch) transmit(l *link, sizeBytes int, now time.Time) (sent time.Time, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.sentBytes += int64(sizeBytes)
	rate := l.faults.BytesPerSecond
	if rate <= 0 {
		return now, true
	}
	if l.free.Sub(now) > maxQueueDelay {
		return now, false
	}
	l.free = latest(now, l.free).Add(time.Duration(sizeBytes) * time.Second / time.Duration(rate))
	return l.free, true
}

// draw returns the arrival times of the zero, one or two copies of a packet.
func (s *Switch) draw(l *link, now time.Time) (due []time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := l.faults
	if f == (LinkFaults{}) {
		l.last = latest(now, l.last)
		return []time.Time{l.last}
	}
	if s.random.Float64() < f.Loss {
		return nil
	}
	copies := 1
	if s.random.Float64() < f.Duplicate {
		copies = 2
	}
	for range copies {
		delay := f.DelayLeast
		if spread := f.DelayMost - f.DelayLeast; spread > 0 {
			delay += time.Duration(s.random.Int64N(int64(spread)))
		}
		l.last = latest(now.Add(delay), l.last)
		if s.random.Float64() < f.Reorder {
			due = append(due, l.last.Add(reorderDelay))
			continue
		}
		due = append(due, l.last)
	}
	return due
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// runLink delivers each packet when it is due.
func (s *Switch) runLink(link <-chan packet, to *os.File) {
	var waiting []packet // sorted by arrival time
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		more := link
		if len(waiting) >= linkPackets {
			more = nil
		}
		select {
		case p := <-more:
			at, _ := slices.BinarySearchFunc(waiting, p.due, func(q packet, due time.Time) int {
				if q.due.After(due) {
					return 1
				}
				return -1 // insert after packets with the same arrival time
			})
			waiting = slices.Insert(waiting, at, p)
		case <-timer.C:
		case <-s.done:
			return
		}
		now, n := time.Now(), 0
		for ; n < len(waiting) && !waiting[n].due.After(now); n++ {
			_, _ = to.Write(waiting[n].data) // a device with a full queue drops the packet
		}
		if waiting = slices.Delete(waiting, 0, n); len(waiting) > 0 {
			timer.Reset(waiting[0].due.Sub(now))
		}
	}
}
