// Package embed replaces etcd's package of the same name and starts a Kvorum member by running the
// binary in KVORUM_BIN. It implements only what the Kubernetes storage tests use.
package embed

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// Config holds the settings that the tests use. The TLS configuration is only for their client; the
// member listens without TLS.
type Config struct {
	Name, Dir      string
	InitialCluster string
	UnsafeNoFsync  bool
	// QuotaBackendBytes is 0 for the default.
	QuotaBackendBytes int64

	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL

	WatchProgressNotifyInterval time.Duration
	ClientTLSInfo               transport.TLSInfo
	ZapLoggerBuilder            func(*Config) error

	logger *zap.Logger
}

// NewConfig returns etcd's defaults.
func NewConfig() *Config { return &Config{Name: "default"} }

// NewZapLoggerBuilder returns a ZapLoggerBuilder that sets the configuration's logger.
func NewZapLoggerBuilder(l *zap.Logger) func(*Config) error {
	return func(c *Config) error {
		c.logger = l
		return nil
	}
}

// InitialClusterFromName returns the initial cluster string for a single-member cluster.
func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + join(c.AdvertisePeerUrls)
}

func join(urls []url.URL) string {
	texts := make([]string, len(urls))
	for i, u := range urls {
		texts[i] = u.String()
	}
	return strings.Join(texts, ",")
}

// Etcd is a running member.
type Etcd struct {
	Server *Server
	errs   chan error
}

// Server is the process behind an [Etcd].
type Server struct {
	process *exec.Cmd
	urls    []string
	ready   chan struct{}
	ended   chan struct{}
	stop    sync.Once
}

// StartEtcd starts a member. Close stops it.
func StartEtcd(c *Config) (*Etcd, error) {
	program := os.Getenv("KVORUM_BIN")
	if program == "" {
		return nil, errors.New("KVORUM_BIN is not set: run make suite NAME=test-kube-storage")
	}
	if err := c.ZapLoggerBuilder(c); err != nil {
		return nil, err
	}
	s := &Server{ready: make(chan struct{}), ended: make(chan struct{})}
	for _, u := range c.AdvertiseClientUrls {
		s.urls = append(s.urls, u.String())
	}
	s.process = exec.Command(program, "etcd", "--name", c.Name, "--data-dir", c.Dir,
		"--initial-cluster", c.InitialCluster,
		"--listen-peer-urls", join(c.ListenPeerUrls),
		"--initial-advertise-peer-urls", join(c.AdvertisePeerUrls),
		"--listen-client-urls", join(c.ListenClientUrls),
		"--advertise-client-urls", join(c.AdvertiseClientUrls),
		"--watch-progress-notify-interval", c.WatchProgressNotifyInterval.String(),
		fmt.Sprintf("--quota-backend-bytes=%d", c.QuotaBackendBytes),
		fmt.Sprintf("--unsafe-no-fsync=%v", c.UnsafeNoFsync))
	output, err := s.process.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := s.process.Start(); err != nil {
		return nil, err
	}
	e := &Etcd{Server: s, errs: make(chan error, 1)}
	go e.run(bufio.NewScanner(output), c.logger)
	return e, nil
}

// run reads the member's log until the process exits.
func (e *Etcd) run(log *bufio.Scanner, l *zap.Logger) {
	defer close(e.errs)
	defer close(e.Server.ended)
	var last []byte
	for ready := false; log.Scan(); {
		last = append(last[:0], log.Bytes()...)
		if !ready && bytes.Contains(last, []byte("ready to serve client requests")) {
			ready = true
			close(e.Server.ready)
		}
	}
	if err := e.Server.process.Wait(); err != nil {
		e.errs <- fmt.Errorf("the member exited: %w: %s", err, last)
	}
}

// Err returns a channel that receives the member's exit error, if any.
func (e *Etcd) Err() <-chan error { return e.errs }

// Close stops the member and waits for it to exit.
func (e *Etcd) Close() { e.Server.Stop() }

// ReadyNotify returns a channel that is closed when the member is ready.
func (s *Server) ReadyNotify() <-chan struct{} { return s.ready }

// Stop stops the member and waits for it to exit.
func (s *Server) Stop() {
	s.stop.Do(func() { _ = s.process.Process.Signal(os.Interrupt) })
	<-s.ended
}

// Cluster returns s, which stands in for the single-member cluster.
func (s *Server) Cluster() *Server { return s }

// ClientURLs returns the advertised client URLs.
func (s *Server) ClientURLs() []string { return s.urls }
